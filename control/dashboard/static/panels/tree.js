// An application as a tree, with lines from each route to its Service, workload and pods.
import { objectHref } from "../shell/router.js";
import { plural } from "../ui/format.js";
import { Icon } from "../ui/icons.js";
import { healthStyle } from "../ui/text.js";
import { isPhone } from "../ui/viewport.js";
import { html } from "../vendor/core.js";
import { layOut } from "./tree-layout.js";

/** Lengths in pixels. The horizontal ones stretch together, within the two factors. */
const ITEM = { width: 200, height: 84 };
const GAP = { width: 30, height: 12 };
const INDENT = 12;
const STRETCH = { min: 0.85, max: 1.35 };
/** A long name is shortened in the middle, because its end tells pods apart. */
const SUFFIX_LENGTH = 5;

/** @param {{tree: TreeReply, target: Target}} props */
export function Tree({ tree: { items, omittedPods }, target }) {
  const cells = layOut(items);
  const corners = cells.map(({ column, row }) => ({
    x: column * (ITEM.width + GAP.width),
    y: row * (ITEM.height + GAP.height),
  }));
  const width = Math.max(0, ...corners.map(({ x }) => x)) + ITEM.width;
  const height = Math.max(0, ...corners.map(({ y }) => y)) + ITEM.height;
  /** @param {number} length */
  const percent = (length) => `${(100 * length) / width}%`;
  const size = {
    height: `${height}px`,
    minWidth: `${width * STRETCH.min}px`,
    maxWidth: `${width * STRETCH.max}px`,
  };
  /** A phone lists the items, and indents each by its column. @param {number} index */
  const position = (index) =>
    isPhone.value
      ? {
          marginLeft: `${cells[index].column * INDENT}px`,
          order: String(cells[index].row * items.length + cells[index].column),
        }
      : {
          left: percent(corners[index].x),
          top: `${corners[index].y}px`,
          width: percent(ITEM.width),
          height: `${ITEM.height}px`,
        };
  return html`
    <section class="card" aria-label="Objects of the application">
      <div class="tree-scroll">
        <div class="tree" style=${isPhone.value ? {} : size}>
          <svg viewBox="0 0 ${width} ${height}" preserveAspectRatio="none" aria-hidden="true">
            ${items.flatMap(({ parents }, index) => parents.map((parent) => html`<path d=${line(corners[parent], corners[index])} />`))}
          </svg>
          ${items.map(
            (item, index) => html`
            <${TreeNode} key=${objectHref(item.object)} item=${item}
              isCurrent=${item.object.resource === target.resource && item.object.name === target.name}
              style=${position(index)} />
          `,
          )}
        </div>
      </div>
      ${omittedPods > 0 && html`<p class="card-note">And ${plural(omittedPods, "more pod")}. Unhealthy pods are shown first.</p>`}
    </section>
  `;
}

/**
 * Return the path from the right edge of one item to the left edge of another, with round corners.
 * @param {{x: number, y: number}} from
 * @param {{x: number, y: number}} to
 */
function line(from, to) {
  const [startY, endY] = [from.y + ITEM.height / 2, to.y + ITEM.height / 2];
  const start = `M${from.x + ITEM.width} ${startY}`;
  if (startY === endY) return `${start}H${to.x}`;
  const radius = 8;
  const turn = radius * Math.sign(endY - startY);
  return `${start}H${to.x - GAP.width / 2 - radius}q${radius} 0 ${radius} ${turn}V${endY - turn}q0 ${turn} ${radius} ${turn}H${to.x}`;
}

/** @param {{item: TreeItem, isCurrent: boolean, style: object}} props */
function TreeNode({ item: { object, details }, isCurrent, style }) {
  const { tone, icon } = healthStyle(object.health);
  return html`
    <a data-item class="tree-node ${tone}" href=${objectHref(object)} style=${style} aria-current=${isCurrent ? "page" : undefined}
      title=${[`${object.kind} ${object.name}`, `${object.health}: ${object.summary}`, ...details].join("\n")}>
      <span class="row">
        <span class="tile small"><${Icon} name=${object.resource} /></span>
        <span class="two-lines spacer">
          <span class="muted truncate">${object.kind}</span>
          <strong class="tree-name"><span class="truncate">${object.name.slice(0, -SUFFIX_LENGTH)}</span>${object.name.slice(-SUFFIX_LENGTH)}</strong>
        </span>
      </span>
      <span class="tree-health toned" role="img" aria-label=${object.health}><${Icon} name=${icon} /></span>
      <span class="tree-facts">
        <span class="truncate ${tone === "bad" ? "toned" : ""}">${object.summary}</span>
        <span class="muted truncate">${details.join(" · ")}</span>
      </span>
    </a>
  `;
}
