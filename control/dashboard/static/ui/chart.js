// A graph of time series, drawn by uPlot. The legend shows the values under the pointer, or else
// the latest ones.
import { useAsync } from "../client/hooks.js";
import { theme, themeColor } from "../shell/theme.js";
import { html, useEffect, useRef, useState } from "../vendor/core.js";
import { loadStylesheet } from "./assets.js";
import { timeOfDay } from "./format.js";
import { ErrorState } from "./states.js";

/** @typedef {{label: string, color: string, points: Points}} Series `color` names a token. */
/** @typedef {typeof import("../vendor/chart.js").uPlot} Plotter */

/**
 * @typedef {object} ChartProps
 * @property {string} title
 * @property {number[]} times In Unix seconds.
 * @property {Series[]} series
 * @property {(value: number) => string} format
 * @property {number[]} [steps] The distances between ticks that the value axis may use.
 * @property {number} height
 */

async function loadPlotter() {
  const [bundle] = await Promise.all([
    import("../vendor/chart.js"),
    loadStylesheet("vendor/chart.css"),
  ]);
  return bundle;
}

/** @param {ChartProps} props */
export function Chart(props) {
  const { title, times, series, format, height } = props;
  const { data: bundle, error } = useAsync("plotter", loadPlotter);
  const element = useRef(/** @type {HTMLElement | null} */ (null));
  const plot = useRef(/** @type {InstanceType<Plotter> | null} */ (null));
  const [hovered, setHovered] = useState(/** @type {number | null} */ (null));
  const data = /** @type {[number[], ...Points[]]} */ ([
    times,
    ...series.map(({ points }) => points),
  ]);

  useEffect(() => {
    const parent = element.current;
    if (!bundle || !parent) return;
    const created = new bundle.uPlot(
      { ...optionsOf(props, setHovered), width: parent.clientWidth },
      data,
      parent,
    );
    const observer = new ResizeObserver(() =>
      created.setSize({ width: parent.clientWidth, height }),
    );
    observer.observe(parent);
    plot.current = created;
    return () => {
      observer.disconnect();
      created.destroy();
      plot.current = null;
    };
  }, [bundle, theme.value, series.map(({ label }) => label).join()]);
  useEffect(() => plot.current?.setData(data), [times]);

  return html`
    <figure class="card chart">
      <figcaption>
        <h2>${title}</h2>
        ${hovered !== null && times[hovered] && html`<time class="muted">${timeOfDay(times[hovered])}</time>`}
        <span class="spacer" />
        ${series.map(({ label, color, points }) => {
          const value =
            hovered === null ? points.findLast((point) => point !== null) : points[hovered];
          return html`
            <span class="legend">
              ${label && html`<span class="dot" style=${{ background: `var(${color})` }} /><span class="muted">${label}</span>`}
              <strong>${typeof value === "number" ? format(value) : "–"}</strong>
            </span>
          `;
        })}
      </figcaption>
      ${error ? html`<${ErrorState} error=${error} />` : html`<div class="plot" ref=${element} role="img" aria-label="Graph of ${title}" style=${{ height: `${height}px` }} />`}
    </figure>
  `;
}

/**
 * @param {ChartProps} props
 * @param {(index: number | null) => void} onHover
 * @returns {Omit<ConstructorParameters<Plotter>[0], "width">}
 */
function optionsOf({ series, format, steps, height }, onHover) {
  const axis = {
    stroke: themeColor("--text-muted"),
    font: `11px ${getComputedStyle(document.body).fontFamily}`,
    ticks: { show: false },
  };
  return {
    height,
    padding: [8, 16, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false }, sync: { key: "usage" } },
    hooks: { setCursor: [(plot) => onHover(plot.cursor.idx ?? null)] },
    scales: { y: { range: (_plot, _min, max) => [0, max * 1.15 || 1] } },
    axes: [
      {
        ...axis,
        size: 28,
        gap: 8,
        space: 72,
        grid: { show: false },
        incrs: [60, 120, 300, 600, 900, 1800, 3600, 7200, 14400, 21600, 43200],
        values: (_plot, ticks) => ticks.map((tick) => timeOfDay(tick).slice(0, 5)),
      },
      {
        ...axis,
        size: 64,
        space: 28,
        ...(steps && { incrs: steps }),
        grid: { stroke: themeColor("--border"), width: 1 },
        values: (_plot, ticks) => ticks.map(format),
      },
    ],
    series: [
      {},
      ...series.map(({ color }, index) => {
        const stroke = themeColor(color);
        const fill = index === 0 && series.length <= 2 ? stroke.replace(")", ", 0.1)") : undefined;
        return { stroke, fill, width: 1.5, points: { show: false } };
      }),
    ],
  };
}
