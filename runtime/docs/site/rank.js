// Ranks the results of mdBook's search with BM25F, and puts guides first. mdBook's own ranking ignores
// the length of a section, so long lists of flags would win most searches.
'use strict';

/**
 * @typedef {{ body: string }} Section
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
  /** @type {[RegExp, number][]} The weight of a page, by the first pattern that matches its path. */
  const PAGE_WEIGHTS = [
    [/^(reports|core|runtime|contributing)/, 0.5],
    [/^(sim|mesos|cluster\/standalone)/, 0.6],
    [/^reference/, 0.8],
  ];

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
    const stems = (/** @type {string} */ text) => index.pipeline.run(page.elasticlunr.tokenizer(text));
    const isKnown = (/** @type {string} */ text) => {
      const tokens = stems(text);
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
    return new Set(stems(words.join(' ')));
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
    for (const token of tokensOf(this, query)) {
      let found = frequencies(this, [token]);
      if (found.size === 0) {
        // The reader may still be typing this word.
        found = frequencies(this, this.index.body.expandToken(token));
      }
      const rarity = Math.log(1 + count / (found.size + 0.5));
      for (const [section, frequency] of found) {
        scores.set(section, (scores.get(section) ?? 0) + (rarity * frequency) / (frequency + SATURATION));
      }
    }
    const results = [...scores].map(([ref, score]) => {
      const weight = PAGE_WEIGHTS.find(([pattern]) => pattern.test(page.search.doc_urls[ref]))?.[1] ?? 1;
      return { ref, score: score * weight, doc: sections[ref] };
    });
    return results.sort((one, other) => other.score - one.score);
  }

  page.elasticlunr.Index.prototype.search = search;
})();
