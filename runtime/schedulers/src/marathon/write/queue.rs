//! Writes the JSON of Marathon's launch queue, which lists the apps that wait for offers.

use super::{Number, Object, Timestamp, app, pod};
use tepui_apps::QueueEntry;
use tepui_core::resources::{AttributeValue, Ranges, Role, Value};
use tepui_workload::{FunnelRow, UnusedOffer};

pub fn entry(json: &mut Object<'_>, entry: &QueueEntry, with_offers: bool, with_tepui: bool) {
    let why = &entry.explanation;
    json.put("count", entry.count);
    json.object("delay", |json| {
        json.put(
            "timeLeftSeconds",
            entry.delay_left.as_millis().div_ceil(1000),
        );
        json.put("overdue", entry.delay_left.is_zero());
    });
    json.put("since", Timestamp(why.since));
    if entry.definition.app.pod.is_some() && !with_tepui {
        json.object("pod", |json| pod::definition(json, &entry.definition));
    } else {
        json.object("app", |json| app::queued(json, &entry.definition));
    }
    json.object("processedOffersSummary", |json| {
        json.put("processedOffersCount", why.processed_offers);
        json.put("unusedOffersCount", why.unused_offers);
        json.put_some("lastUnusedOfferAt", why.last_unused_at.map(Timestamp));
        json.put_some("lastUsedOfferAt", why.last_used_at.map(Timestamp));
        json.objects("rejectSummaryLastOffers", &why.last_offers, funnel_row);
        json.objects(
            "rejectSummaryLaunchAttempt",
            &why.launch_attempt,
            funnel_row,
        );
    });
    if with_offers {
        json.objects("lastUnusedOffers", &why.last_unused_offers, unused_offer);
    }
    if with_tepui {
        json.object("tepui", |json| json.put("why", &why.sentence));
    }
}

fn funnel_row(json: &mut Object<'_>, row: &FunnelRow) {
    json.put("reason", row.reason);
    json.put("declined", row.declined);
    json.put("processed", row.processed);
}

fn unused_offer(json: &mut Object<'_>, unused: &UnusedOffer) {
    let offer = &*unused.offer;
    json.object("offer", |json| {
        json.put("id", offer.id.as_str());
        json.put("hostname", &offer.hostname);
        json.put("agentId", offer.agent_id.as_str());
        json.objects("resources", &offer.resources, |json, resource| {
            json.put("name", resource.name());
            json.put(
                "role",
                resource.kind.reserved_role().map_or("*", Role::as_str),
            );
            match &resource.value {
                Value::Scalar(scalar) => json.put("scalar", Number(scalar.to_f64())),
                Value::Ranges(all) => ranges(json, all),
                Value::Set(set) => json.values("set", set.as_slice().iter().map(|item| &**item)),
            }
        });
        json.objects("attributes", offer.attributes.iter(), |json, attribute| {
            json.put("name", &*attribute.name);
            match &attribute.value {
                AttributeValue::Scalar(scalar) => json.put("scalar", Number(scalar.to_f64())),
                AttributeValue::Ranges(all) => ranges(json, all),
                AttributeValue::Text(text) => json.put("text", &**text),
            }
        });
    });
    json.put("reason", &unused.reasons);
    json.put("timestamp", Timestamp(unused.at));
}

fn ranges(json: &mut Object<'_>, ranges: &Ranges) {
    json.objects("ranges", ranges.as_slice(), |json, range| {
        json.put("begin", range.begin);
        json.put("end", range.end);
    });
}
