// A table of any length. Only the rows near the visible ones are requested and rendered.
import { html, useLayoutEffect, useRef, useState } from "../vendor/core.js";
import { Icon } from "./icons.js";
import { isPhone } from "./viewport.js";

/** The window moves in steps of this many rows, and reaches at least as far beyond the view. */
const STEP = 30;
const WINDOW = 150;
/** On a phone, the cells after the first share lines of about this size, in pixels. */
const PHONE_LINE = { width: 370, height: 42 };

/**
 * Return the window to request from the server, and the properties that let a VirtualTable move it.
 * @param {string} query The window returns to the top when this changes.
 */
export function useWindow(query) {
  const [position, setPosition] = useState({ query, offset: 0 });
  const offset = position.query === query ? position.offset : 0;
  /** @param {number} row */
  function onFirstRow(row) {
    const wanted = Math.max(Math.floor(row / STEP) - 1, 0) * STEP;
    if (wanted !== offset || position.query !== query) setPosition({ query, offset: wanted });
  }
  return { range: { offset, limit: WINDOW }, scrolling: { query, onFirstRow } };
}

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} title
 * @property {number} width In pixels. Columns grow in proportion to fill the table.
 * @property {(row: Row) => Markup} render
 * @property {() => void} [onSort]
 * @property {"ascending" | "descending"} [sorted]
 */

/**
 * The first column links to `rowHref`, and a click anywhere in the row follows that link.
 * @template Row
 * @param {{label: string, columns: Column<Row>[], rows: Row[], offset: number, total: number,
 *   rowHref: (row: Row) => string, rowHeight?: number,
 *   query: string, onFirstRow: (row: number) => void}} props
 */
export function VirtualTable({
  label,
  columns,
  rows,
  offset,
  total,
  rowHref,
  rowHeight: lineHeight = 38,
  query,
  onFirstRow,
}) {
  const scroller = useRef(/** @type {HTMLElement | null} */ (null));
  useLayoutEffect(() => {
    scroller.current?.scrollTo({ top: 0 });
    onFirstRow(0);
  }, [query]);
  const width = columns.reduce((sum, column) => sum + column.width, 0);
  const folded = isPhone.value ? fold(columns.slice(1)) : null;
  const rowHeight = lineHeight + (folded?.lines ?? 0) * Math.max(PHONE_LINE.height, lineHeight - 4);
  /** @param {string} key @param {number} count */
  const gap = (key, count) =>
    count > 0 &&
    html`<tr key=${key} class="gap" aria-hidden="true"><td colspan=${columns.length} style=${{ height: `${count * rowHeight}px` }} /></tr>`;

  return html`
    <div class="card table-scroll" ref=${scroller} onScroll=${() => onFirstRow((scroller.current?.scrollTop ?? 0) / rowHeight)}>
      <table class="table virtual" aria-label=${label} aria-rowcount=${total + 1} style=${{ minWidth: folded ? "" : `${width}px`, "--row-height": `${rowHeight}px` }}>
        <thead>
          <tr aria-rowindex="1">
            ${columns.map(
              (column) => html`
              <th scope="col" aria-sort=${column.sorted} style=${{ width: folded ? "" : `${(100 * column.width) / width}%` }}>
                ${
                  column.onSort
                    ? html`<button onClick=${column.onSort}>${column.title}${column.sorted && html`<${Icon} name=${column.sorted === "ascending" ? "up" : "down"} />`}</button>`
                    : column.title
                }
              </th>
            `,
            )}
          </tr>
        </thead>
        <tbody>
          ${gap("before", Math.min(offset, total))}
          ${rows.map(
            (row, index) => html`
            <tr key=${rowHref(row)} aria-rowindex=${offset + index + 2} onClick=${followRowLink}>
              <td><a data-item href=${rowHref(row)}>${columns[0].render(row)}</a></td>
              ${columns.slice(1).map((column, place) => html`<td data-title=${column.title} style=${{ width: folded?.widths[place] }}>${column.render(row)}</td>`)}
            </tr>
          `,
          )}
          ${gap("after", total - offset - rows.length)}
        </tbody>
      </table>
    </div>
  `;
}

/**
 * Break columns into the lines of a phone. Return their number, and each column's part of its line.
 * @param {{width: number}[]} columns
 */
function fold(columns) {
  /** @type {number[]} The sum of the widths on each line. */
  const sums = [];
  const places = columns.map(({ width }) => {
    if ((sums.at(-1) ?? Infinity) + width > PHONE_LINE.width) sums.push(0);
    sums[sums.length - 1] += width;
    return { width, line: sums.length - 1 };
  });
  const widths = places.map(({ width, line }) => `${Math.floor((100 * width) / sums[line])}%`);
  return { lines: sums.length, widths };
}

/** @param {{target: HTMLElement, currentTarget: HTMLElement}} event */
function followRowLink({ target, currentTarget }) {
  if (!target.closest("a, button") && getSelection()?.isCollapsed)
    currentTarget.querySelector("a")?.click();
}

/**
 * A short table that is rendered whole.
 * @param {{label: string, titles: string[], rows: Markup[][], centered?: boolean}} props `centered`
 *   aligns the middles of a row's cells, instead of their tops.
 */
export function PlainTable({ label, titles, rows, centered }) {
  return html`
    <table class="table plain ${centered ? "centered" : ""}" aria-label=${label}>
      <thead><tr>${titles.map((title) => html`<th scope="col">${title}</th>`)}</tr></thead>
      <tbody>${rows.map((cells) => html`<tr>${cells.map((cell, index) => html`<td data-title=${index ? titles[index] : undefined}>${cell}</td>`)}</tr>`)}</tbody>
    </table>
  `;
}

/**
 * Return the offset that a reply belongs to, for replies that do not state it. The previous reply
 * stays in its place until the one for a new offset arrives.
 * @param {unknown} reply
 * @param {number} requested
 */
export function useReplyOffset(reply, requested) {
  const last = useRef({ reply, offset: requested });
  if (last.current.reply !== reply) last.current = { reply, offset: requested };
  return last.current.offset;
}
