// Charts: curves of a metric over an axis, and the effect of one setting. Names are escaped: Plotly reads some HTML.

const CROWDED = 30; // more curves than this are drawn without bands and without a legend
const MOST_PANELS = 12; // with more workloads, one chart has them all until filters choose fewer
const escaped = (text) =>
  text.replace(/[&<>%]/g, (sign) => ({ "&": "&amp;", "<": "&lt;", ">": "&gt;", "%": "&#37;" })[sign]);
const variable = (name) => getComputedStyle(document.documentElement).getPropertyValue(name).trim();
const finite = (values) => values.filter((value) => value !== null);

/** Lighten a color that is too dark for a dark page. */
function visible(color) {
  const parts = [1, 3, 5].map((i) => parseInt(color.slice(i, i + 2), 16));
  const dark = matchMedia("screen and (prefers-color-scheme: dark)").matches && Math.max(...parts) < 110;
  return dark ? `rgb(${parts.map((value) => Math.round(value + 0.6 * (255 - value)))})` : color;
}

const faint = (color) => (color.startsWith("#") ? `${color}2e` : color.replace("rgb(", "rgba(").replace(")", ",.18)"));

function layout(x, y) {
  const axis = { gridcolor: variable("--grid"), linecolor: variable("--line"), zeroline: false, automargin: true };
  const font = { family: getComputedStyle(document.body).fontFamily, size: 12, color: variable("--text") };
  return {
    font, margin: { l: 56, r: 16, t: 12, b: 44 }, hovermode: "closest", showlegend: false,
    paper_bgcolor: variable("--background"), plot_bgcolor: variable("--background"),
    hoverlabel: { bgcolor: variable("--surface"), bordercolor: variable("--line"), font, align: "left" },
    xaxis: { ...axis, ...x }, yaxis: { ...axis, ...y },
  };
}

function draw(id, traces, settings, label) {
  const bar = { displaylogo: false, responsive: true, modeBarButtons: [["toImage", "zoom2d", "pan2d", "resetScale2d"]] };
  find(id).ariaLabel = label;
  return Plotly.react(find(id), traces, settings, bar);
}

/** The curve of a configuration or run on the chosen metric and axis; undefined if it has none. */
function curvesOf(each) {
  const places = each.curves[find("#metric").value]?.[find("#axes input:checked").value];
  return places && Object.fromEntries(Object.entries(places).map(([name, place]) => [name, data.arrays[place]]));
}

/** Whether the values of finished runs, of a metric where lower is better, span more than a factor of 10, which needs a logarithmic scale. */
function steep() {
  const values = range(group().configurations.map(curvesOf).filter(Boolean));
  return group().lower.includes(find("#metric").value) && values[0] > 0 && values[1] / values[0] > 10;
}

/** The range of curves of the chosen metric; where its best value is 0, of what rounding has not left at 0 or below. */
function range(curves) {
  const above = group().vanishing.includes(find("#metric").value) ? 0 : -Infinity;
  let [low, high] = [Infinity, -Infinity];
  for (const { y, low: lowest = y, high: highest = y } of curves) {
    for (const value of finite(lowest)) if (value > above) low = Math.min(low, value);
    for (const value of finite(highest)) high = Math.max(high, value);
  }
  return [low, high];
}

/** Name the lines below their chart, unless there are too many. */
function drawLegend(id, lines, count = lines.length) {
  find(id).replaceChildren(...(lines.length <= CROWDED
    ? lines.map(({ color, label }) => make("span", {}, swatch(color), label))
    : [`${count} curves: point at one for its name, or filter.`]));
}

function drawCurves() {
  const shown = state.shown.map((i) => group().configurations[i]);
  const axis = find("#axes input:checked").value;
  const metric = find("#metric").value;
  const drawn = shown.filter(curvesOf);
  const titles = group().panels.filter((title) => shown.some((each) => each.panel === title));
  const isSplit = titles.length > 1 && titles.length <= MOST_PANELS;
  const place = (each, trace) => {
    const number = isSplit ? titles.indexOf(each.panel) + 1 : 1;
    return number > 1 ? { ...trace, xaxis: `x${number}`, yaxis: `y${number}` } : trace;
  };
  const banded = drawn.length <= CROWDED ? drawn.filter((each) => curvesOf(each).low) : [];
  const bands = banded.map((each) => place(each, bandTrace(each)));
  const lines = drawn.map((each) => place(each, lineTrace(curvesOf(each), each.label, each.color)));
  const broken = shown.flatMap((each) =>
    each.broken.filter(curvesOf).map((run) => place(each, brokenTrace(run, each.color))));
  const unit = axis === "bytes" ? { ticksuffix: "B" } : {};
  const settings = layout(
    { title: { text: group().axes[axis] }, rangemode: "tozero", exponentformat: "SI", ...unit },
    { title: { text: escaped(metric) }, ...yRange(drawn.length ? drawn : shown.flatMap((each) => each.broken)) },
  );
  const { target } = group();
  const logarithmic = settings.yaxis.type === "log";
  if (metric === group().metric && target !== null && !(logarithmic && target <= 0)) {
    Object.assign(settings, targetLine(target, logarithmic));
  }
  find("#chart").style.height = "";
  if (isSplit) splitIntoPanels(settings, titles);
  settings.height = find("#chart").clientHeight;
  const named = shown.filter((each) => curvesOf(each) || each.broken.some(curvesOf));
  const methods = new Map(named.map(({ method, color }) => [method, { label: method, color }]));
  drawLegend("#legend", isSplit ? [...methods.values()] : named, drawn.length);
  const label = `${metric} over ${group().axes[axis]}, ${lines.length + broken.length} curves`;
  return draw("#chart", [...bands, ...lines, ...broken], settings, label);
}

/** Repeat the axes and the target of a layout in a grid with a titled panel for each workload. */
function splitIntoPanels(settings, titles) {
  const columns = Math.max(1, Math.min(titles.length, Math.floor(find("#chart").clientWidth / 320)));
  const rows = Math.ceil(titles.length / columns);
  if (rows > 1) find("#chart").style.height = `${18 * rows}rem`;
  const { xaxis, yaxis, shapes = [], annotations = [] } = settings;
  Object.assign(settings, { grid: { rows, columns, pattern: "independent", xgap: 0.12 }, shapes: [], annotations });
  settings.margin.t = 32;
  titles.forEach((title, i) => {
    const suffix = i ? i + 1 : "";
    settings[`xaxis${suffix}`] = structuredClone(xaxis);
    settings[`yaxis${suffix}`] = { ...structuredClone(yaxis), ...(i % columns ? { title: { text: "" } } : {}) };
    settings.shapes.push(...shapes.map((shape) => ({ ...shape, xref: `x${suffix} domain`, yref: `y${suffix}` })));
    annotations.push({
      text: `<b>${escaped(title)}</b>`, xref: `x${suffix} domain`, yref: `y${suffix} domain`, x: 0, y: 1,
      xanchor: "left", yanchor: "bottom", showarrow: false,
    });
  });
}

/** The range of y by finished runs, so that diverged runs may leave the chart. */
function yRange(drawn) {
  const [low, high] = range(drawn.map(curvesOf).filter(Boolean));
  const logarithmic = find("#logarithmic").checked && low > 0;
  if (!(low < high)) return { type: logarithmic ? "log" : "linear" };
  const ticks = high / low < 1e4 ? roundTicks(low, high) : { exponentformat: "power" };
  if (logarithmic) return { type: "log", ...ticks, range: [Math.log10(low / 1.15), Math.log10(high * 1.15)] };
  const margin = 0.05 * (high - low);
  return { type: "linear", range: [low - margin, high + margin] };
}

/** Ticks at 1, 2 and 5 times the powers of ten. Plotly's own labels there have only the first digit. */
function roundTicks(low, high) {
  const ticks = [];
  for (let power = Math.floor(Math.log10(low)); power <= Math.log10(high) + 1; power++) {
    ticks.push(...[1, 2, 5].map((digit) => Number(`${digit}e${power}`)));
  }
  return high / low < 4 ? { tickformat: "~g" } : { tickvals: ticks, ticktext: ticks.map(String) };
}

function lineTrace({ x, y }, label, color) {
  const format = ["time", "epochs"].includes(find("#axes input:checked").value) ? ".4~g" : ".4~s";
  const hovertemplate = `<b>${escaped(label)}</b><br>%{y:.4g} at %{x:${format}}<extra></extra>`;
  const width = state.shown.length > CROWDED ? 1.2 : 2;
  return { x, y, mode: "lines", name: escaped(label), line: { color: visible(color), width }, hovertemplate };
}

function bandTrace(each) {
  const { x, low, high } = curvesOf(each);
  return {
    x: [...x, ...x.toReversed()], y: [...high, ...low.toReversed()], fill: "toself", mode: "lines", hoverinfo: "skip",
    line: { width: 0 }, fillcolor: faint(visible(each.color)), name: "band",
  };
}

function brokenTrace(run, color) {
  const trace = lineTrace(curvesOf(run), run.name, color);
  const size = trace.x.map((_, i) => (i === trace.x.length - 1 ? 9 : 0));
  const marker = { symbol: "x", size, color: trace.line.color, opacity: 1 };
  return { ...trace, mode: "lines+markers", line: { ...trace.line, width: 0.8 }, marker };
}

function targetLine(target, logarithmic) {
  const line = { color: variable("--muted"), width: 1, dash: "dot" };
  return {
    shapes: [{ type: "line", xref: "paper", x0: 0, x1: 1, y0: target, y1: target, line }],
    annotations: [{
      xref: "paper", x: 0, y: logarithmic ? Math.log10(target) : target, xanchor: "left", yanchor: "bottom", showarrow: false,
      text: `target ${Number(target.toPrecision(4))}`, font: { color: variable("--muted"), size: 11 },
    }],
  };
}

// The effect of one setting on a number of the table.

const MEASURES = {
  time_to_hold_s: "time to hold the target (s)", time_to_target_s: "time to target (s)",
  final: "final value", te_target: "temporal efficiency (target)",
};

/** Offer the numeric settings that have several values for the same optimizer and other settings. */
function openTrends() {
  const numeric = Object.entries(group().facets).filter(([key, values]) =>
    values.every((value) => value === null || !isNaN(value)) &&
    [...trendLines(key, values.keys())].some(([, members]) => members.length > 1));
  find("#trends").hidden = !numeric.length;
  find("#setting").replaceChildren(...options(numeric.map(([key]) => [key, key])));
  if (numeric.some(([key]) => key === "workers")) find("#setting").value = "workers";
  find("#measure").replaceChildren(...options(Object.entries(MEASURES)));
  if (!group().configurations.some(({ numbers }) => numbers.time_to_hold_s[0] > 0)) find("#measure").value = "final";
}

/** The configurations of each line: those that differ only in the setting. */
function trendLines(setting, indices) {
  const { configurations, facets } = group();
  const lines = new Map();
  for (const i of indices) {
    if (facets[setting][i] === null) continue;
    const others = Object.keys(facets).filter((key) => key !== setting && facets[key][i] !== null)
      .map((key) => `${key}=${facets[key][i]}`);
    const name = [configurations[i].optimizer, ...others].join(" ");
    lines.set(name, [...(lines.get(name) ?? []), i]);
  }
  return lines;
}

function drawTrend() {
  if (find("#trends").hidden) return;
  const { facets, configurations } = group();
  const setting = find("#setting").value;
  const measure = find("#measure").value;
  const lines = [...trendLines(setting, state.shown)].map(([label, members]) =>
    ({ label, members, optimizer: configurations[members[0]].optimizer }));
  for (const line of lines) { // an optimizer's lines have shades of its curves, as far apart as there are
    const [alike, shades] = [lines, configurations].map((all) => all.filter((one) => one.optimizer === line.optimizer));
    line.color = shades[Math.floor(alike.indexOf(line) * shades.length / alike.length)].color;
  }
  const values = [...new Set(facets[setting].filter((value) => value !== null).map(Number))].sort((a, b) => a - b);
  const ratio = values[0] > 0 && values.at(-1) / values[0] >= 8;
  const ticks = values.length <= 12 ? { tickvals: values, ticktext: values.map(String) } : {};
  const numbers = state.shown.flatMap((i) => configurations[i].numbers[measure]);
  const most = Math.max(...numbers.filter(Number.isFinite));
  const beyond = numbers.includes("inf") ? { range: [0, 1.05 * most] } : {}; // which bars may leave
  const traces = lines.map((line) => trendTrace(line, facets[setting], measure, 2 * most));
  const title = MEASURES[measure];
  const settings = layout(
    { title: { text: escaped(setting) }, type: ratio ? "log" : "linear", ...ticks },
    { title: { text: title }, rangemode: measure === "final" ? "normal" : "tozero", ...beyond },
  );
  drawLegend("#trend-legend", lines);
  return draw("#trend", traces, settings, `${title} over ${setting}, ${traces.length} lines`);
}

function trendTrace({ label, members, color: shade }, setting, measure, infinity) {
  const { configurations } = group();
  const sorted = members.toSorted((a, b) => setting[a] - setting[b]);
  const [y, low, high] = [0, 1, 2].map((end) => sorted.map((i) => configurations[i].numbers[measure][end]));
  const color = visible(shade);
  const at = (end) => (end === "inf" ? infinity : end);
  const error = (ends, sign) => ends.map((end, i) => (end === null || y[i] === null ? 0 : sign * (at(end) - y[i])));
  return {
    x: sorted.map((i) => Number(setting[i])), y, mode: "lines+markers", name: escaped(label),
    line: { color, width: 2 }, marker: { color, size: 7 },
    error_y: { type: "data", symmetric: false, array: error(high, 1), arrayminus: error(low, -1), thickness: 1, width: 3, color },
    hovertemplate: `<b>${escaped(label)}</b><br>%{y:.4g} at %{x}<extra></extra>`,
  };
}
