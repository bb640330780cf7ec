// biome-ignore-all lint/correctness/noUnusedVariables: the page's scripts share one scope.
// What fills the memory of all shards, by key prefix.

const PREFIX_HEADINGS = ["Prefix", "DB", "Keys", "Size", "Share", "No TTL", "Idle",
  "Saved", "Savable"];

function showPrefixes({ age_ms, is_searching, is_estimate, rows, other, total, problems }) {
  const share = (part, whole) => percent(part === null ? null : (100 * part) / whole);
  const cells = (name, it) => [name, it.database ?? "", count(it.keys), bytes(it.bytes),
    share(it.bytes, total.bytes), share(it.no_ttl_bytes, it.bytes), share(it.idle_bytes, it.bytes),
    bytes(it.saved_bytes), bytes(it.savable_bytes)];
  const content = problems.map((why) => remark(`Unavailable: ${why}`));
  if (total) {
    content.push(table(PREFIX_HEADINGS, [
      ...rows.map((it) => cells(it.pattern ? code(it.pattern) : "The empty name", it)),
      ...(other ? [cells("Other prefixes", other)] : []),
      cells(html("b", {}, "All keys"), total),
    ]), remark("Percentages are of bytes. Idle keys have not been read or written for an hour, "
      + "or, under an adaptive policy, while a fifth of the cache was replaced. "
      + "Saved is what compress-values saves now, and Savable what more it could."));
  } else if (age_ms !== null && !is_searching) {
    content.push(remark("There are no keys."));
  }
  show("prefixes", content);
  const how = is_estimate ? "Estimated" : "Counted";
  const found = age_ms === null ? "" : `${how} ${age(age_ms / 1000)} ago`;
  show("grouped", [small(is_searching ? "Searching…" : found)]);
}

function hidePrefixes(refusal) {
  show("prefixes", [remark(refusal)]);
  show("grouped", []);
}
