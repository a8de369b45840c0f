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

const isOverview = () => find("#overview").checked;
const readLimits = ([low, high] = []) => [low ?? -Infinity, high ?? Infinity];

/** The curve of a configuration or run on a metric and the chosen axis; undefined if it has none. */
function readCurve(each, metric) {
  const places = each.curves[metric]?.[find("#axes input:checked").value];
  if (!places) return undefined;
  const first = isOverview() && data.arrays[places.x][0] === 0 ? 1 : 0; // a logarithmic axis has no 0
  return Object.fromEntries(Object.entries(places).map(([name, place]) => [name, data.arrays[place].slice(first)]));
}

/** Whether a metric where lower is better spans more than a factor of 10, which needs a logarithmic scale. */
function isSteep(metric) {
  const [low, high] = findRange(group().configurations, metric);
  return group().lower.includes(metric) && low > 0 && high / low > 10;
}

/** The lowest and highest value that the axis of some curves holds. Limits yield if the filters leave nothing in them. */
function findRange(drawn, metric) {
  const floor = group().vanishing.includes(metric) ? 0 : -Infinity; // rounding may leave such a metric at 0 or below
  const curves = drawn.map((each) => readCurve(each, metric)).filter(Boolean);
  let values = finite(curves.flatMap(({ y, low = y, high = [] }) => [...low, ...high])).filter((value) => value > floor);
  const within = ([low, high]) => values.filter((value) => low <= value && value <= high);
  const limited = within(readLimits(group().limits[metric]));
  if (limited.length > curves.length) values = limited;
  if (isOverview() && metric === group().metric) {
    const [low, high] = readLimits(group().overview.focus);
    if (within([low, high]).length) values = values.map((value) => Math.min(high, Math.max(low, value)));
    if (group().target !== null && group().target > floor) values.push(group().target);
  }
  return [values.reduce((a, b) => Math.min(a, b), Infinity), values.reduce((a, b) => Math.max(a, b), -Infinity)];
}

/** Name the lines below their chart, unless there are too many. */
function drawLegend(id, lines, count = lines.length) {
  find(id).replaceChildren(...(lines.length <= CROWDED
    ? lines.map(({ color, label }) => make("span", {}, swatch(color), label))
    : [`${count} curves: point at one for its name, or filter.`]));
}

/** Draw the chosen metric, and in the overview the loss below it. */
function drawCurves() {
  const metric = find("#metric").value;
  const [compared, loss] = group().overview.metrics;
  const showsLoss = isOverview() && metric === compared && loss !== undefined;
  find("#loss").hidden = !showsLoss;
  return Promise.all([
    showsLoss && drawMetric("#loss", loss, isSteep(loss)),
    drawMetric("#chart", metric, find("#logarithmic").checked),
  ]);
}

function drawMetric(id, metric, wantsLogarithmic) {
  const curvesOf = (each) => readCurve(each, metric);
  const shown = state.shown.map((i) => group().configurations[i]);
  const axis = find("#axes input:checked").value;
  const drawn = shown.filter(curvesOf);
  const titles = group().panels.filter((title) => shown.some((each) => each.panel === title));
  const isSplit = titles.length > 1 && titles.length <= MOST_PANELS;
  const place = (each, trace) => {
    const number = isSplit ? titles.indexOf(each.panel) + 1 : 1;
    return number > 1 ? { ...trace, xaxis: `x${number}`, yaxis: `y${number}` } : trace;
  };
  const banded = drawn.length <= CROWDED ? drawn.filter((each) => curvesOf(each).low) : [];
  const bands = banded.map((each) => place(each, bandTrace(curvesOf(each), each.color)));
  const lines = drawn.map((each) => place(each, lineTrace(curvesOf(each), each.label, each.color)));
  const broken = shown.flatMap((each) =>
    each.broken.filter(curvesOf).map((run) => place(each, brokenTrace(curvesOf(run), run.name, each.color))));
  const unit = axis === "bytes" ? { ticksuffix: "B" } : {};
  const scale = isOverview() ? fitProgress(drawn.map(curvesOf)) : { type: "linear", rangemode: "tozero" };
  const range = findRange(drawn.length ? drawn : shown.flatMap((each) => each.broken), metric);
  const settings = layout(
    { title: { text: group().axes[axis] }, exponentformat: "SI", ...scale, ...unit },
    { title: { text: escaped(metric) }, ...fitAxis(range, wantsLogarithmic) },
  );
  const { target } = group();
  const logarithmic = settings.yaxis.type === "log";
  if (metric === group().metric && target !== null && !(logarithmic && target <= 0)) {
    Object.assign(settings, targetLine(target, logarithmic));
  }
  find(id).style.height = "";
  if (isSplit) splitIntoPanels(id, settings, titles);
  settings.height = find(id).clientHeight;
  const named = shown.filter((each) => curvesOf(each) || each.broken.some(curvesOf));
  const methods = new Map(named.map(({ method, color }) => [method, { label: method, color }]));
  const hasPanels = group().panels.length > 1;
  drawLegend("#legend", isSplit || !hasPanels ? [...methods.values()] : named, drawn.length);
  const label = `${metric} over ${group().axes[axis]}, ${lines.length + broken.length} curves`;
  return draw(id, [...bands, ...lines, ...broken], settings, label);
}

/** Repeat the axes and the target of a layout in a grid with a titled panel for each workload. */
function splitIntoPanels(id, settings, titles) {
  const columns = Math.max(1, Math.min(titles.length, Math.floor(find(id).clientWidth / 320)));
  const rows = Math.ceil(titles.length / columns);
  if (rows > 1) find(id).style.height = `${18 * rows}rem`;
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

/** A logarithmic axis of progress. Ticks at 1, 2 and 5 are at least three only over a factor of 10. */
function fitProgress(curves) {
  const isWide = curves.every(({ x }) => x.at(-1) >= 10 * x[0]);
  return { type: "log", minorloglabels: "complete", ...(isWide ? { dtick: "D2" } : { nticks: 6 }) };
}

/** The scale, ticks and range of an axis that holds some values. */
function fitAxis([low, high], wantsLogarithmic) {
  const logarithmic = wantsLogarithmic && low > 0;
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
  return high / low < 10 ? { tickformat: "~g" } : { tickvals: ticks, ticktext: ticks.map(String) };
}

function lineTrace({ x, y }, label, color) {
  const format = ["time", "epochs"].includes(find("#axes input:checked").value) ? ".4~g" : ".4~s";
  const hovertemplate = `<b>${escaped(label)}</b><br>%{y:.4g} at %{x:${format}}<extra></extra>`;
  const width = state.shown.length > CROWDED ? 1.2 : 2;
  return { x, y, mode: "lines", name: escaped(label), line: { color: visible(color), width }, hovertemplate };
}

function bandTrace({ x, low, high }, color) {
  return {
    x: [...x, ...x.toReversed()], y: [...high, ...low.toReversed()], fill: "toself", mode: "lines", hoverinfo: "skip",
    line: { width: 0 }, fillcolor: faint(visible(color)), name: "band",
  };
}

function brokenTrace(curve, name, color) {
  const trace = lineTrace(curve, name, color);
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
      text: `target ${target}`, font: { color: variable("--muted"), size: 11 },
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
    !group().versions.includes(key) && values.every((value) => value === null || !isNaN(value)) &&
    [...trendLines(key, values.keys())].some(([, members]) => members.length > 1));
  find("#trends").hidden = !numeric.length;
  find("#setting").replaceChildren(...options(numeric.map(([key]) => [key, key])));
  if (numeric.some(([key]) => key === "workers")) find("#setting").value = "workers";
  find("#measure").replaceChildren(...options(Object.entries(MEASURES)));
  if (!group().configurations.some(({ numbers }) => numbers.time_to_hold_s[0] > 0)) find("#measure").value = "final";
}

/** The configurations of each line: those that differ only in the setting. */
function trendLines(setting, indices) {
  const { configurations, facets, facet_titles: titles } = group();
  const lines = new Map();
  for (const i of indices) {
    if (facets[setting][i] === null) continue;
    const others = Object.keys(facets).filter((key) => key !== setting && facets[key][i] !== null)
      .map((key) => titles[key][facets[key][i]]);
    const name = [configurations[i].optimizer, ...others].join(", ");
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
  const ratio = values.length > 2 && values[0] > 0 && values.at(-1) / values[0] >= 8;
  const ticks = values.length <= 12 ? { tickvals: values, ticktext: values.map(String) } : { minorloglabels: "complete" };
  const numbers = state.shown.flatMap((i) => configurations[i].numbers[measure]);
  const most = Math.max(...numbers.filter(Number.isFinite));
  const beyond = numbers.includes("inf") ? { range: [0, 1.05 * most] } : {}; // which bars may leave
  const traces = lines.map((line) => trendTrace(line, facets[setting], measure, 2 * most));
  const title = MEASURES[measure];
  const settings = layout(
    { title: { text: escaped(setting) }, type: ratio ? "log" : "linear", ...ticks },
    { title: { text: title }, ...(measure === "final" ? fitFinals(numbers) : { rangemode: "tozero", ...beyond }) },
  );
  drawLegend("#trend-legend", lines);
  return draw("#trend", traces, settings, `${title} over ${setting}, ${traces.length} lines`);
}

/** The axis of final values, which those of unstable runs may leave. */
function fitFinals(numbers) {
  const [low, high] = readLimits(group().limits[group().metric]);
  const values = numbers.filter((value) => Number.isFinite(value) && low <= value && value <= high);
  return fitAxis([Math.min(...values), Math.max(...values)], false);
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
