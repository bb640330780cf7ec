// biome-ignore-all lint/correctness/noUnusedVariables: the page's scripts share one scope.
// What fills the memory of all shards, by key prefix.

const PREFIX_HEADINGS = ["Prefix", "Share", "Size", "Keys", "DB", "No TTL", "Idle",
  "Saved", "Savable", "Skipped"];

function showPrefixes({ age_ms, is_searching, is_estimate, rows, other, total, notes, problems }) {
  const share = (part, whole) => percent(part === null ? null : (100 * part) / whole);
  const cells = (name, it) => [name, share(it.bytes, total.bytes), bytes(it.bytes), count(it.keys),
    it.database ?? "", share(it.no_ttl_bytes, it.bytes), share(it.idle_bytes, it.bytes),
    bytes(it.saved_bytes), bytes(it.savable_bytes), it.skip_reason ?? "–"];
  const outline = (families, depth) => families.flatMap((it) => {
    const indent = depth ? { class: "part", style: `margin-left: ${depth * 0.9}rem` } : {};
    const name = html("span", indent, it.label ?? code(it.pattern));
    return [cells(name, it), ...outline(it.parts, depth + 1)];
  });
  const content = problems.map((why) => remark(`Unavailable: ${why}`));
  if (total) {
    content.push(table(PREFIX_HEADINGS, [
      ...outline(rows, 0),
      ...(other ? [cells("Other prefixes", other)] : []),
      cells(html("b", {}, "All keys"), total),
    ]));
  } else if (age_ms !== null && !is_searching) {
    content.push(remark("There are no keys."));
  }
  show("prefixes", content);
  show("notes", total ? ["Percentages are of bytes.", ...notes].map(remark) : []);
  const how = is_estimate ? "Estimated" : "Counted";
  const found = age_ms === null ? "" : `${how} ${age(age_ms / 1000)} ago`;
  show("grouped", [small(is_searching ? "Searching…" : found)]);
}

function hidePrefixes(refusal) {
  show("prefixes", [remark(refusal)]);
  for (const id of ["grouped", "notes"]) show(id, []);
}
