// The cache section: hit ratio, evictions, databases, and the hottest and biggest keys.

const RECENT_MS = 60000;

const hitPercent = (hits, misses) => (hits + misses ? (100 * hits) / (hits + misses) : null);

// Each member counts the reads of its own clients, but every member applies every eviction.
function showCache({ cache, databases, history }) {
  const recent = (column) => history.map((columns) => columns[column]
    .filter((_, at) => columns.age_ms[at] < RECENT_MS).reduce((sum, value) => sum + value, 0));
  const total = (column) => recent(column).reduce((sum, value) => sum + value, 0);
  const limit = cache.maxmemory_bytes ? `, ${bytes(cache.maxmemory_bytes)}` : "";
  show("cache", [
    fact("Hit ratio, last minute", percent(hitPercent(total("hits"), total("misses")))),
    fact("Hit ratio since start", percent(hitPercent(cache.hits, cache.misses))),
    fact("Evicted, last minute", count(Math.max(0, ...recent("evictions")))),
    fact("Evicted since start", count(cache.evicted_keys)),
    fact("Data", bytes(cache.data_bytes), cache.bound_bytes ? ` of ${bytes(cache.bound_bytes)}` : ""),
    fact("Cannot be evicted", bytes(cache.unevictable_bytes)),
    fact("Compression", cache.compresses ? "On" : "Off",
      cache.saved_bytes ? `, saves ${bytes(cache.saved_bytes)}` : ""),
  ]);
  show("policy", [html("span", {}, `${cache.policy ?? ""}${limit}`)]);
  showDatabases(databases);
}

function showDatabases(databases) {
  const rows = databases.map((it) => [
    `${it.database}${it.protected ? " (protected)" : ""}`,
    bytes(it.bytes),
    it.maxmemory_bytes ? bytes(it.maxmemory_bytes) : "none",
    percent(hitPercent(it.hits, it.misses)),
    count(it.evicted_keys),
  ]);
  show("databases", [rows.length ? table(["DB", "Data", "Limit", "Hits", "Evicted"], rows)
    : remark("No database is in use.")]);
}

const keyName = (name) => (name ? code(name) : "(empty name)");
const keyTable = (keys, heading, valueOf) => table(["Key", "DB", "Type", heading],
  keys.map((it) => [keyName(it.name), it.database, it.type, valueOf(it)]));

// Current requests come first. Without any, the counters of an LFU policy still show past ones.
const heat = { sampled: [], counted: [], refusal: null };

function showHottest(news) {
  const { sampled, counted, refusal } = Object.assign(heat, news);
  const rates = sampled.map((it) => [keyName(it.name), it.database, count(it.requests_per_second)]);
  if (refusal) show("hottest", [remark(refusal)]);
  else if (rates.length) show("hottest", [table(["Key", "DB", "Requests/s"], rates)]);
  else if (counted.length) show("hottest", [keyTable(counted, "Counter", (it) => it.counter)]);
  else show("hottest", [remark("No key was requested in the last few seconds.")]);
}

function showKeys({ age_ms, hottest, biggest }) {
  const empty = remark(age_ms === null ? "" : "There are no keys.");
  show("biggest", [biggest.length ? keyTable(biggest, "Size", (it) => bytes(it.bytes)) : empty]);
  show("searched", [small(age_ms === null ? "Searching…" : `Found ${age(age_ms / 1000)} ago`)]);
  showHottest({ counted: hottest, refusal: null });
}

function hideKeys(refusal) {
  show("biggest", [remark(refusal)]);
  show("searched", []);
  showHottest({ refusal });
}
