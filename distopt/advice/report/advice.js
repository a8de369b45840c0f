// Draws the crossover chart and the ranking for the chosen bandwidth and latency.
"use strict";
const advice = JSON.parse(document.getElementById("data").textContent);
const [bandwidth, latency] = ["bandwidth", "latency"].map((id) => document.getElementById(id));
// Plotly reads tags in its texts.
const literal = (text) => text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;");

function line(label, rows) {
  return {
    name: literal(label),
    x: rows.map((row) => 8 * row.bytes_per_s),
    y: rows.map((row) => row.time_to_target_s),
    text: rows.map((row) => literal(row.setting)),
    hovertemplate: "%{y:.3r} s<br>%{text}",
    line: { color: advice.colors[label], dash: rows.every((row) => row.accuracy === "exact") ? "solid" : "dash" },
  };
}

function rank(rows) {
  const body = document.querySelector("#other tbody");
  body.replaceChildren();
  for (const row of rows.sort((one, other) => one.time_to_target_s - other.time_to_target_s)) {
    const cells = body.insertRow();
    const seconds = Number(row.time_to_target_s.toPrecision(3));
    const speedup = advice.alone ? Number((advice.alone / row.time_to_target_s).toPrecision(3)) : "–";
    const texts = [row.optimizer, seconds, speedup, row.accuracy, row.setting];
    for (const text of texts) cells.insertCell().textContent = text;
  }
}

async function draw() {
  const rows = advice.grid.filter((row) => row.latency_s === Number(latency.value));
  const shade = (name) => getComputedStyle(document.documentElement).getPropertyValue(name);
  const axis = (text) => ({ type: "log", title: { text }, gridcolor: shade("--grid") });
  const mark = (rate, dash) => ({
    type: "line", x0: 8 * rate, x1: 8 * rate, yref: "paper", y0: 0, y1: 1, line: { dash, width: 1, color: shade("--muted") },
  });
  const own = advice.own ? [advice.own] : [];
  rank(rows.filter((row) => row.bytes_per_s === Number(bandwidth.value)));
  const lines = Object.keys(advice.colors).map((label) => line(label, rows.filter((row) => row.optimizer === label)));
  if (advice.alone) {
    const x = [...new Set(rows.map((row) => 8 * row.bytes_per_s))];
    const look = { color: shade("--muted"), dash: "dashdot" };
    lines.push({ name: "One worker", x, y: x.map(() => advice.alone), mode: "lines", line: look });
  }
  const layout = {
    xaxis: { ...axis("bandwidth of a link (bit/s)"), exponentformat: "SI", dtick: 1 },
    yaxis: { ...axis(literal(`${advice.goal} (s)`)), tickformat: "~r", dtick: "D2" },
    shapes: [mark(Number(bandwidth.value), "solid"), ...own.map((rate) => mark(rate, "dot"))],
    annotations: own.map((rate) => (
      { text: "your cluster", x: Math.log10(8 * rate), yref: "paper", y: 1, yanchor: "bottom", showarrow: false }
    )),
    font: { color: shade("--text") },
    paper_bgcolor: "rgba(0,0,0,0)",
    plot_bgcolor: "rgba(0,0,0,0)",
    margin: { t: 40 },
    showlegend: true,
  };
  if (rows.length) await Plotly.react("chart", lines, layout, { displayModeBar: false, responsive: true });
  document.documentElement.dataset.drawn = "";
}

for (const choice of [bandwidth, latency]) choice.addEventListener("change", draw);
draw();
