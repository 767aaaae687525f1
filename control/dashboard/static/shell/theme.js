// The colour theme. It follows the system until the user chooses the other one.
import { computed, effect, signal } from "../vendor/core.js";

const KEY = "holdfast.theme";
const prefersDark = matchMedia("(prefers-color-scheme: dark)");
const system = signal(prefersDark.matches ? "dark" : "light");
const chosen = signal(localStorage.getItem(KEY));
prefersDark.addEventListener(
  "change",
  ({ matches }) => (system.value = matches ? "dark" : "light"),
);

/** "light" or "dark". */
export const theme = computed(() => chosen.value ?? system.value);
effect(() => void (document.documentElement.dataset.theme = theme.value));

export function toggleTheme() {
  const other = theme.value === "dark" ? "light" : "dark";
  chosen.value = other === system.value ? null : other;
  if (chosen.value) localStorage.setItem(KEY, other);
  else localStorage.removeItem(KEY);
}

/**
 * Return a colour token's value in the current theme, for code that draws on a canvas.
 * @param {string} name Such as "--accent".
 */
export function themeColor(name) {
  const probe = document.body.appendChild(document.createElement("span"));
  probe.style.color = `var(${name})`;
  const { color } = getComputedStyle(probe);
  probe.remove();
  return color;
}
