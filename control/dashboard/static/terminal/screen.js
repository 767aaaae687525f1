// A terminal emulator (xterm.js) that is connected to a shell.
import { themeColor } from "../shell/theme.js";
import { loadStylesheet } from "../ui/assets.js";
import { openShell } from "./exec.js";

const SCROLLBACK_LINES = 5_000;
/** Output is dropped while this much waits to be drawn, since a WebSocket cannot be paused. */
const BACKLOG_BYTES_MAX = 4 << 20;
const COLORS = {
  background: "--surface",
  foreground: "--text",
  cursor: "--accent",
  cursorAccent: "--surface",
  selectionBackground: "--border-strong",
  red: "--bad",
  green: "--good",
  yellow: "--warning",
  blue: "--series-0",
  magenta: "--series-2",
  cyan: "--series-1",
};

export async function loadEmulator() {
  const [bundle] = await Promise.all([
    import("../vendor/terminal.js"),
    loadStylesheet("vendor/terminal.css"),
  ]);
  return bundle;
}

/** Return the emulator's colours in the current theme. */
export function terminalTheme() {
  return Object.fromEntries(
    Object.entries(COLORS).map(([name, token]) => [name, themeColor(token)]),
  );
}

/**
 * Create a terminal that fills an element.
 * @param {Awaited<ReturnType<typeof loadEmulator>>} bundle
 * @param {HTMLElement} parent
 */
export function createScreen({ Terminal, FitAddon }, parent) {
  const terminal = new Terminal({
    fontFamily: getComputedStyle(parent).getPropertyValue("--font-mono"),
    fontSize: 13,
    lineHeight: 1.2,
    minimumContrastRatio: 4.5,
    scrollback: SCROLLBACK_LINES,
    theme: terminalTheme(),
  });
  const fitter = new FitAddon();
  terminal.loadAddon(fitter);
  terminal.open(parent);
  fitter.fit();
  // The browser keeps Shift+Tab, which moves the focus out, and Ctrl+C while text is selected.
  terminal.attachCustomKeyEventHandler(
    ({ key, shiftKey, ctrlKey }) =>
      !(key === "Tab" && shiftKey) && !(key === "c" && ctrlKey && terminal.hasSelection()),
  );
  const observer = new ResizeObserver(() => fitter.fit());
  observer.observe(parent);
  return {
    terminal,
    dispose() {
      observer.disconnect();
      terminal.dispose();
    },
  };
}

/**
 * Start a shell in a terminal, and return the function that disconnects it.
 * @param {ReturnType<typeof createScreen>["terminal"]} terminal
 * @param {Target} pod
 * @param {import("./exec.js").ShellPlace} place
 * @param {(state: "connected" | import("./exec.js").ShellEnd) => void} onState
 */
export function attachShell(terminal, pod, place, onState) {
  let backlogBytes = 0;
  let hasOutput = false;
  const shell = openShell(pod, place, {
    onOpen() {
      shell.resize(terminal);
      // A running shell has written its prompt already. Ctrl+L repeats it, and runs nothing.
      if (place.attaches) {
        shell.type("\f");
        onState("connected");
      }
    },
    onOutput(bytes) {
      if (!hasOutput) onState("connected");
      hasOutput = true;
      if (backlogBytes > BACKLOG_BYTES_MAX) return;
      backlogBytes += bytes.length;
      terminal.write(bytes, () => (backlogBytes -= bytes.length));
    },
    onEnd(end) {
      // Leave a full-screen program's buffer and modes, so that the next shell starts clean.
      if (terminal.buffer.active.type === "alternate") terminal.reset();
      else if (hasOutput) terminal.write("\r\n");
      onState(end);
    },
  });
  const handlers = [terminal.onData(shell.type), terminal.onResize(shell.resize)];
  return () => {
    for (const handler of handlers) handler.dispose();
    shell.close();
  };
}
