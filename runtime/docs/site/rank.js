// Ranks the results of mdBook's search with BM25F and by how close the words are, and puts guides first.
// mdBook's own ranking ignores the length of a section, so long lists of flags would win most searches.
'use strict';

/**
 * @typedef {{ title: string, body: string }} Section
 * @typedef {{ getDocs(token: string): Record<string, { tf: number }>, expandToken(token: string): string[] }} Field
 * @typedef {{ index: Record<string, Field>, pipeline: { run(words: string[]): string[] },
 *   documentStore: { docs: Record<string, Section> } }} Index
 */

(() => {
  const page = /** @type {any} */ (globalThis);
  const FIELD_WEIGHTS = { title: 3, breadcrumbs: 1, body: 1 };
  const SATURATION = 1.5;
  /** A body of this many characters counts neither as long nor as short. */
  const USUAL_LENGTH = 700;
  /** The fewest letters in each half of a compound word. */
  const PART_MIN = 4;
  /** So many of the best results are ranked again, by their best passage. */
  const CANDIDATES = 120;
  /** The tokens in a passage, which is about one sentence or one row of a table. */
  const PASSAGE = 12;
  const PASSAGE_WEIGHT = 0.5;
  const NEIGHBOUR_WEIGHT = 0.4;
  /** @type {[RegExp, number][]} The weight of a page, by the first pattern that matches its path. */
  const PAGE_WEIGHTS = [
    [/^(reports|core|runtime|contributing)/, 0.5],
    [/^(sim|mesos|cluster\/standalone)/, 0.6],
    [/^reference\/(commands|api-routes|scheduler-api|agent-api)/, 0.65],
    [/^reference/, 0.85],
    [/^(coming-from|unsupported)/, 1.1],
  ];

  const SYNONYM_WEIGHT = 0.6;
  /** The words in each group stand for each other. */
  const SYNONYMS = `
    add create register, delete remove destroy rm, list ls show, change edit modify update, stop kill terminate cancel,
    migrate import convert, move relocate, copy transfer upload, resize expand grow extend, undo rollback revert,
    host node machine server, agent worker, master manager controller, replica instance, container task,
    directory folder dir, stored location path, disk storage, memory ram mem, cpu core, env environment variable,
    password secret credential, user uid account, permission rbac authorization, login authentication,
    https tls ssl certificate, domain ingress, publish expose, log output stdout, metric monitoring, alert notify,
    pending waiting stuck, fail crash error, schedule cron periodic, timeout deadline walltime, retry requeue,
    prune cleanup gc, shell terminal interactive, manifest yaml, postgres postgresql database, dashboard ui gui,
    zone rack, spread distribute, limit maximum max, offline airgap airgapped, upgrade update`;

  /** @type {Map<Section, string[]>} */
  const tokensBySection = new Map();

  /**
   * @param {Index} index
   * @param {string} text
   */
  function stems(index, text) {
    return index.pipeline.run(page.elasticlunr.tokenizer(text));
  }

  /**
   * How often each section has one of the tokens, weighted by field and length.
   * @param {Index} index
   * @param {string[]} tokens
   * @returns {Map<string, number>}
   */
  function frequencies(index, tokens) {
    const found = new Map();
    for (const [field, weight] of Object.entries(FIELD_WEIGHTS)) {
      for (const token of tokens) {
        for (const [section, { tf }] of Object.entries(index.index[field].getDocs(token))) {
          const length = field === 'body' ? index.documentStore.docs[section].body.length : USUAL_LENGTH;
          // The index stores the square root of the count.
          const frequency = (weight * tf * tf) / (0.5 + (0.5 * length) / USUAL_LENGTH);
          found.set(section, (found.get(section) ?? 0) + frequency);
        }
      }
    }
    return found;
  }

  /**
   * The tokens of a query. A word that no page has is split, as in `runAsNonRoot` or `fairshare`.
   * @param {Index} index
   * @param {string} query
   */
  function tokensOf(index, query) {
    const isKnown = (/** @type {string} */ text) => {
      const tokens = stems(index, text);
      return tokens.length > 0 && tokens.every((token) => frequencies(index, [token]).size > 0);
    };
    const words = query.split(/\s+/).map((word) => {
      if (isKnown(word)) return word;
      const parts = word.replace(/([a-z])([A-Z])/g, '$1 $2').replace(/[_./=]/g, ' ');
      if (parts !== word) return parts;
      for (let at = PART_MIN; at <= word.length - PART_MIN; at += 1) {
        if (isKnown(word.slice(0, at)) && isKnown(word.slice(at))) return `${word.slice(0, at)} ${word.slice(at)}`;
      }
      return word;
    });
    return new Set(stems(index, words.join(' ')));
  }

  /**
   * @param {Index} index
   * @param {string} token
   */
  function synonymsOf(index, token) {
    const groups = SYNONYMS.split(',').map((group) => stems(index, group));
    return groups.filter((group) => group.includes(token)).flatMap((group) => group.filter((other) => other !== token));
  }

  /**
   * The score for a passage that has several tokens of the query, and for those that are neighbours as in the query.
   * @param {Index} index
   * @param {Section} section
   * @param {Map<string, number>} rarities The tokens of the query, in its order.
   */
  function closeness(index, section, rarities) {
    const tokens = tokensBySection.get(section) ?? stems(index, `${section.title} ${section.body}`);
    tokensBySection.set(section, tokens);
    const rarity = (/** @type {string} */ token) => rarities.get(token) ?? 0;
    const query = [...rarities.keys()];
    const followers = new Set();
    let best = 0;
    for (const [at, token] of tokens.entries()) {
      if (!rarities.has(token)) continue;
      const passage = [...new Set(tokens.slice(at, at + PASSAGE))].map(rarity);
      best = Math.max(best, sum(passage) - Math.max(...passage) / 2);
      if (at > 0 && tokens[at - 1] === query[query.indexOf(token) - 1]) followers.add(token);
    }
    return PASSAGE_WEIGHT * best + NEIGHBOUR_WEIGHT * sum([...followers].map(rarity));
  }

  /** @param {number[]} numbers */
  function sum(numbers) {
    return numbers.reduce((one, other) => one + other, 0);
  }

  /**
   * @this {Index}
   * @param {string} query
   */
  function search(query) {
    const sections = this.documentStore.docs;
    const count = Object.keys(sections).length;
    /** @type {Map<string, number>} */
    const scores = new Map();
    /** @type {Map<string, number>} */
    const rarities = new Map();
    /** @type {(section: string, weight: number, frequency: number) => void} */
    const add = (section, weight, frequency) => {
      scores.set(section, (scores.get(section) ?? 0) + (weight * frequency) / (frequency + SATURATION));
    };
    for (const token of tokensOf(this, query)) {
      let found = frequencies(this, [token]);
      if (found.size === 0) {
        // The reader may still be typing this word.
        found = frequencies(this, this.index.body.expandToken(token));
      }
      const rarity = Math.log(1 + count / (found.size + 0.5));
      rarities.set(token, rarity);
      const similar = frequencies(this, synonymsOf(this, token));
      const similarRarity = Math.min(rarity, Math.log(1 + count / (similar.size + 0.5)));
      for (const [section, frequency] of similar) {
        if (found.has(section)) continue;
        add(section, SYNONYM_WEIGHT * similarRarity, frequency);
      }
      for (const [section, frequency] of found) add(section, rarity, frequency);
    }
    const candidates = [...scores].sort((one, other) => other[1] - one[1]).slice(0, CANDIDATES);
    const results = candidates.map(([ref, score]) => {
      const weight = PAGE_WEIGHTS.find(([pattern]) => pattern.test(page.search.doc_urls[ref]))?.[1] ?? 1;
      return { ref, score: (score + closeness(this, sections[ref], rarities)) * weight, doc: sections[ref] };
    });
    return results.sort((one, other) => other.score - one.score);
  }

  page.elasticlunr.Index.prototype.search = search;
})();
