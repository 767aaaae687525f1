// Modal dialogs. The browser's <dialog> keeps the focus inside, and closes on Escape.
import { html, useId, useLayoutEffect, useRef, useState } from "../vendor/core.js";
import { Button } from "./controls.js";

/**
 * Return the properties of a <dialog> that is open for as long as it is rendered.
 * @param {() => void} onClose Called if the user tries to close it.
 */
export function useModal(onClose) {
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
  /** A press on the backdrop has the dialog itself as its target. @param {Event} event */
  const onMouseDown = (event) => event.target === ref.current && onClose();
  /** @param {Event} event */
  function onCancel(event) {
    event.preventDefault();
    onClose();
  }
  /** A browser closes the dialog at the second Escape, whatever `onCancel` does. */
  const reopen = () => ref.current?.isConnected && !ref.current.open && ref.current.showModal();
  return { ref, onCancel, onClose: reopen, onMouseDown };
}

/**
 * The element with the attribute `autofocus` gets the focus. With `onSubmit`, Enter in a field and
 * a button of the type "submit" call it. A `persistent` dialog closes only through its footer.
 * `onClose` may leave the dialog open.
 * @param {{title: string, onClose: () => void, onSubmit?: () => void, footer?: Markup,
 *   wide?: boolean, persistent?: boolean, children: Markup}} props
 */
export function Dialog({ title, onClose, onSubmit, footer, wide, persistent, children }) {
  const titleId = useId();
  /** @param {Event} event */
  function submit(event) {
    event.preventDefault();
    onSubmit?.();
  }
  return html`
    <dialog class="dialog ${wide ? "wide" : ""}" aria-labelledby=${titleId} closedby=${persistent ? "none" : undefined}
      ...${useModal(() => persistent || onClose())}>
      <form onSubmit=${submit}>
        <div class="dialog-header">
          <h2 id=${titleId}>${title}</h2>
          <${Button} variant="quiet" icon="close" label="Close" disabled=${persistent} onClick=${onClose} />
        </div>
        <div class="dialog-body">${children}</div>
        ${footer && html`<div class="dialog-footer">${footer}</div>`}
      </form>
    </dialog>
  `;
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
