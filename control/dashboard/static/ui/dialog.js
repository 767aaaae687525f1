// Modal dialogs. The browser's <dialog> keeps the focus inside, and closes on Escape.
import { leaveGuard } from "../shell/router.js";
import { html, useId, useLayoutEffect, useRef, useState } from "../vendor/core.js";
import { Button } from "./controls.js";
import { Notice } from "./states.js";

/**
 * Return the properties of a <dialog> that is open for as long as it is rendered.
 * @param {() => void} onClose Called if the user tries to close it.
 * @param {() => void} [onPressBeside] Called instead for a press on the backdrop.
 */
export function useModal(onClose, onPressBeside = onClose) {
  const ref = useRef(/** @type {HTMLDialogElement | null} */ (null));
  useLayoutEffect(() => {
    const opener = /** @type {HTMLElement | null} */ (document.activeElement);
    const dialog = ref.current;
    dialog?.showModal();
    return () => {
      dialog?.close();
      opener?.focus();
    };
  }, []);
  /** A press on the backdrop has the dialog itself as its target. @param {MouseEvent} event */
  const onMouseDown = (event) =>
    event.target === ref.current && event.detail < 2 && onPressBeside();
  const hasBeenClicked = useRef(false);
  /** The second half of the double click that opened it must not confirm it. @param {MouseEvent} event */
  function onClickCapture(event) {
    hasBeenClicked.current ||= event.detail < 2;
    if (hasBeenClicked.current) return;
    event.preventDefault();
    event.stopPropagation();
  }
  /** @param {Event} event */
  function onCancel(event) {
    event.preventDefault();
    onClose();
  }
  /** A browser closes the dialog at the second Escape, whatever `onCancel` does. */
  const reopen = () => ref.current?.isConnected && !ref.current.open && ref.current.showModal();
  return { ref, onCancel, onClose: reopen, onMouseDown, onClickCapture };
}

/**
 * The element with the attribute `autofocus` gets the focus. With `onSubmit`, Enter in a field and
 * a button of the type "submit" call it. `onClose` may leave the dialog open. A click beside the
 * dialog does not call it once the user has entered something, unless the dialog is `busy`.
 * With `persistent`, which says why, it closes only through its footer, and the page cannot be left.
 * @param {{title: string, onClose: () => void, onSubmit?: () => void, footer?: Markup,
 *   wide?: boolean, busy?: boolean, persistent?: string | false, children: Markup}} props
 */
export function Dialog({ title, onClose, onSubmit, footer, wide, busy, persistent, children }) {
  const titleId = useId();
  const hasInput = useRef(false);
  const [refusals, setRefusals] = useState(0);
  const refuse = () => setRefusals((count) => count + 1);
  useLayoutEffect(() => {
    if (!persistent) return;
    const previous = leaveGuard.peek();
    leaveGuard.value = refuse;
    return () => void (leaveGuard.value = previous);
  }, [Boolean(persistent)]);
  const close = () => (persistent ? refuse() : onClose());
  const modal = useModal(close, () => (persistent || busy || !hasInput.current) && close());
  /** @param {Event} event */
  function submit(event) {
    event.preventDefault();
    onSubmit?.();
  }
  return html`
    <dialog class="dialog ${wide ? "wide" : ""}" aria-labelledby=${titleId} closedby=${persistent ? "none" : undefined} ...${modal}>
      <form onSubmit=${submit} onInput=${() => (hasInput.current = true)}>
        <div class="dialog-header">
          <h2 id=${titleId}>${title}</h2>
          <${Button} variant="quiet" icon="close" label="Close" disabled=${Boolean(persistent)} onClick=${onClose} />
        </div>
        <div class="dialog-body">
          ${children}
          ${persistent && refusals > 0 && html`<${InView} key=${refusals}><div role="alert"><${Notice}>${persistent}<//></div><//>`}
        </div>
        ${footer && html`<div class="dialog-footer">${footer}</div>`}
      </form>
    </dialog>
  `;
}

/** Content that is scrolled into view when it appears, as a long form needs. @param {{children: Markup}} props */
export function InView({ children }) {
  const ref = useRef(/** @type {HTMLElement | null} */ (null));
  useLayoutEffect(() => ref.current?.scrollIntoView({ block: "nearest" }), []);
  return html`<div ref=${ref} class="in-view">${children}</div>`;
}

/** @typedef {(component: Function, props?: object) => void} OpenDialog */

/**
 * Return the open one of a page's dialogs, and the function that opens one.
 * @param {() => void} [onClosed]
 * @param {object} [shared] Properties that every dialog gets, besides `onClose`.
 * @returns {[Markup, OpenDialog]}
 */
export function useDialog(onClosed, shared) {
  const [shown, setShown] = useState(
    /** @type {{component: Function, props?: object} | null} */ (null),
  );
  function onClose() {
    setShown(null);
    onClosed?.();
  }
  return [
    shown && html`<${shown.component} ...${shared} ...${shown.props} onClose=${onClose} />`,
    (component, props) => setShown({ component, props }),
  ];
}
