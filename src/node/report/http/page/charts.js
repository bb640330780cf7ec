// biome-ignore-all lint/correctness/noUnusedVariables: the page's scripts share one scope.
// Unit formatting and line charts.

const scaled = (step, units) => (value) => {
  if (value === null) return "–";
  let unit = 0;
  for (; value >= step && unit < units.length - 1; unit++) value /= step;
  return Number(value.toPrecision(3)) + units[unit];
};
const count = scaled(1000, ["", "k", "M", "G"]);
const bytes = scaled(1024, [" B", " KiB", " MiB", " GiB", " TiB"]);
const micros = scaled(1000, [" µs", " ms", " s"]);
const percent = (value) => (value === null ? "–" : `${Number(value.toFixed(1))}%`);

function age(seconds) {
  const units = [[86400, "d"], [3600, "h"], [60, "min"]];
  const [length, unit] = units.find(([length]) => seconds >= 2 * length) ?? [1, "s"];
  return `${Math.floor(seconds / length)} ${unit}`;
}

const CHARTS = [
  { column: "requests_per_second", title: "Requests", note: "per second", unit: count },
  { column: "write_p99_micros", title: "Write latency", note: "99th percentile", unit: micros },
  { column: "memory_bytes", title: "Memory", note: "per node", unit: bytes },
  { column: "read_p99_micros", title: "Read latency", note: "99th percentile", unit: micros },
  { column: "hit_percent", title: "Hit ratio", note: "of each node's clients", unit: percent },
  { column: "evictions", title: "Evictions", note: "per second", unit: count },
];
const SPAN_MS_MAX = 300000;
const GAP_MS = 4000;
const DASHES = ["none", "7 5", "1 4", "9 4 1 4"];
const COLOURS = 5;

function curve(style, d) {
  const stroke = `stroke: var(--line${style % COLOURS})`;
  const dashes = DASHES[style % DASHES.length];
  return svg("path", { class: "curve", d, style: stroke, "stroke-dasharray": dashes });
}
const key = (style) => svg("svg", { class: "key", "aria-hidden": true }, curve(style, "M1 5H23"));

// The axis maximum: a round number whose half, the middle grid line, is also round.
function ceiling(value, unit) {
  if (unit === bytes) return 2 ** Math.ceil(Math.log2(value));
  const power = 10 ** Math.floor(Math.log10(value));
  return power * [1, 2, 4, 6, 8, 10].find((factor) => factor * power >= value);
}

// Each of `lines` has a style and [age, value] points. `elections` is a list of ages.
function plot({ title, unit }, lines, elections, spanMs, width) {
  const [left, top, bottom] = [56, 16, 128];
  const highest = Math.max(0, ...lines.flatMap((line) => line.points.map(([, value]) => value)));
  const most = ceiling(Math.max(highest, 2), unit);
  const x = (ageMs) => (width - 2 - (ageMs / spanMs) * (width - 2 - left)).toFixed(1);
  const y = (value) => Math.round(bottom - (value / most) * (bottom - top));
  const label = (x, y, anchor, text) => svg("text", { x, y, "text-anchor": anchor }, text);
  const summary = `${title}: peak ${unit(highest)}`;
  const picture = svg("svg", { class: "plot", role: "img", "aria-label": summary });
  if (lines.every((line) => line.points.length === 0)) {
    return filled(picture, {}, [label(width / 2, 75, "middle", "No data for this period")]);
  }
  for (const value of [0, most / 2, most]) {
    picture.append(svg("line", { x1: left, x2: width, y1: y(value), y2: y(value) }));
    picture.append(label(left - 8, y(value) + 4, "end", value ? unit(value) : "0"));
  }
  picture.append(label(left, 146, "start", `${spanMs / 60000} min ago`));
  picture.append(label(width, 146, "end", "now"));
  for (const at of elections.filter((ageMs) => ageMs <= spanMs).map(x)) {
    picture.append(svg("line", { class: "election", x1: at, x2: at, y1: top - 3, y2: bottom }));
    picture.append(label(at, 10, "middle", "★"));
  }
  for (const { style, points } of lines) {
    const steps = points.map(([ageMs, value], at) => {
      const place = `${x(ageMs)} ${y(value)}`;
      return at > 0 && points[at - 1][0] - ageMs < GAP_MS ? `L${place}` : `M${place}h0.1`;
    });
    picture.append(curve(style, steps.join("")));
  }
  return picture;
}
