// The keyboard shortcuts, and the dialog that lists them.
import { Dialog } from "../ui/dialog.js";
import { html, signal } from "../vendor/core.js";
import { href, navigate } from "./router.js";
import { mainSections, resourceSections } from "./sections.js";

/** Which of the shell's dialogs is open. */
export const overlay = signal(/** @type {"" | "palette" | "help" | "drawer" | "phone"} */ (""));

const sections = () => [...mainSections(), ...resourceSections()];
let previousKey = "";

/** @param {KeyboardEvent} event */
export function handleShortcut(event) {
  const target = /** @type {HTMLElement} */ (event.target);
  if (event.defaultPrevented || target.closest("dialog, .xterm")) return;
  const isTyping = target.isContentEditable || target.matches("input, textarea, select");
  const hasModifier = event.ctrlKey || event.metaKey || event.altKey;
  const section = previousKey === "g" && sections().find(({ key }) => key === event.key);
  previousKey = isTyping ? "" : event.key;

  if (event.key === "k" && (event.ctrlKey || event.metaKey)) overlay.value = "palette";
  else if (target.matches("[data-search]") && event.key === "ArrowDown") moveFocus(1);
  else if (isTyping || hasModifier) return;
  else if (section) navigate(href(section.path));
  else if (event.key === ":") overlay.value = "palette";
  else if (event.key === "?") overlay.value = "help";
  else if (event.key === "/") focusSearch();
  else if (event.key === "j") moveFocus(1);
  else if (event.key === "k") moveFocus(-1);
  else return;
  event.preventDefault();
}

function focusSearch() {
  const field = document.querySelector("main [data-search]");
  if (field instanceof HTMLInputElement) field.focus();
  else overlay.value = "palette";
}

/**
 * Focus the next or previous link of the page's list, or the first one in view.
 * @param {1 | -1} step
 */
function moveFocus(step) {
  const items = /** @type {HTMLElement[]} */ ([...document.querySelectorAll("main [data-item]")]);
  const index = items.findIndex((item) => item === document.activeElement);
  const top = items[0]?.closest(".table-scroll, main")?.getBoundingClientRect().top ?? 0;
  const next =
    index >= 0
      ? items[index + step]
      : items.find((item) => item.getBoundingClientRect().top >= top);
  next?.focus({ preventScroll: true });
  next?.scrollIntoView({ block: "nearest" });
}

export function HelpDialog() {
  const shortcuts = [
    { keys: ["Ctrl", "K"], text: "Go to a page or an object" },
    { keys: [":"], text: "The same, with one key" },
    { keys: ["/"], text: "Search this page" },
    { keys: ["j"], text: "Next item" },
    { keys: ["k"], text: "Previous item" },
    { keys: ["Enter"], text: "Open the item" },
    { keys: ["Esc"], text: "Close a dialog, or leave the search" },
    ...sections().flatMap(({ key, title }) =>
      key ? { keys: ["g", key], text: `Go to ${title}` } : [],
    ),
    { keys: ["?"], text: "Show this list" },
  ];
  return html`
    <${Dialog} title="Keyboard shortcuts" onClose=${() => (overlay.value = "")}>
      <dl class="shortcuts">
        ${shortcuts.map(({ keys, text }) => html`<dt>${text}</dt><dd>${keys.map((key) => html`<kbd>${key}</kbd>`)}</dd>`)}
      </dl>
    <//>
  `;
}
