// Stylesheets that are loaded on demand, with the bundle that needs them.

/** @type {Map<string, Promise<unknown>>} */
const stylesheets = new Map();

/**
 * Add a stylesheet once, and wait until it applies.
 * @param {string} href Such as "vendor/chart.css".
 */
export function loadStylesheet(href) {
  const loaded =
    stylesheets.get(href) ??
    new Promise((onload, reject) => {
      const link = Object.assign(document.createElement("link"), {
        rel: "stylesheet",
        href,
        onload,
      });
      link.onerror = () => {
        link.remove();
        stylesheets.delete(href);
        reject(new Error(`${href} could not be loaded`));
      };
      // The dashboard's own rules come later, so they take precedence.
      document.head.prepend(link);
    });
  stylesheets.set(href, loaded);
  return loaded;
}
