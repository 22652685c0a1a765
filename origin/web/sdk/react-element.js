// Makes a React component of one of the library's elements.
//
// React renders the element without its settings, and an effect applies them all in one task. So an element that is
// upgraded before hydration has no `src`, and requests nothing until it has its token too.
import { createElement, forwardRef, useEffect, useImperativeHandle, useLayoutEffect, useRef } from 'react';

/** @typedef {Record<string, any>} Props */

/**
 * @typedef {object} ElementDescription
 * @property {string} name the component's
 * @property {string} tag
 * @property {Record<string, string>} attributes the prop for each attribute
 * @property {string[]} properties the props that are set as properties of the same name
 * @property {Record<string, string>} handlers the prop for each event
 */

/** React 18 warns of a layout effect on a server. */
const useCommitEffect = globalThis.document ? useLayoutEffect : useEffect;

/** @param {unknown} value */
function isAbsent(value) {
  return value === undefined || value === null;
}

/**
 * @param {HTMLElement} element
 * @param {string} name
 * @param {string | number | boolean | null | undefined} value
 */
function setAttribute(element, name, value) {
  if (isAbsent(value) || value === false) element.removeAttribute(name);
  else element.setAttribute(name, value === true ? '' : String(value));
}

/** Passes a component's props to its element, for as long as the element exists. */
class Binding {
  #element;
  #description;
  /** @type {Props} */
  #props = {};

  /**
   * @param {HTMLElement} element
   * @param {ElementDescription} description
   */
  constructor(element, description) {
    this.#element = element;
    this.#description = description;
    for (const [type, prop] of Object.entries(description.handlers)) {
      element.addEventListener(type, (event) => {
        // An element still reports that it stops after its component is unmounted.
        if (element.isConnected) this.#props[prop]?.(event);
      });
    }
  }

  /**
   * Applies only the props that have changed, so that the user's own choices last, such as to unmute.
   * @param {Props} props
   */
  update(props) {
    const element = this.#element;
    const { attributes, properties } = this.#description;
    const before = this.#props;
    this.#props = props;
    const hasChanged = (/** @type {string} */ prop) => !Object.is(props[prop] ?? null, before[prop] ?? null);

    for (const [name, prop] of Object.entries(attributes)) {
      if (hasChanged(prop)) setAttribute(element, name, props[prop]);
    }
    // The token follows `src`, so that the previous stream ends with its own.
    for (const prop of ['token', ...properties]) {
      if (hasChanged(prop)) Reflect.set(element, prop, props[prop]);
    }
  }
}

/**
 * The props that React itself renders, in a form that its versions 18 and 19 treat alike. `controls` is among them,
 * since it decides the layout.
 * @param {Props} props
 * @param {Set<string>} boundProps
 */
function renderedProps({ className, hidden, ...others }, boundProps) {
  const unbound = Object.entries(others).filter(([prop]) => !boundProps.has(prop));
  return {
    ...Object.fromEntries(unbound),
    class: className,
    // React 18 would write `hidden="false"`.
    hidden: hidden || undefined,
  };
}

/**
 * React 19 removes a prop of a custom element by setting its property, which leaves `title="undefined"`.
 * @param {HTMLElement} element
 * @param {Props} before
 * @param {Props} now
 */
function removeLeftAttributes(element, before, now) {
  for (const [name, value] of Object.entries(before)) {
    if (!isAbsent(value) && isAbsent(now[name])) element.removeAttribute(name);
  }
}

/** @param {ElementDescription} description */
export function componentOf(description) {
  const { name, tag, attributes, properties, handlers } = description;
  const boundProps = new Set(['token', ...Object.values(attributes), ...properties, ...Object.values(handlers)]);

  const Component = forwardRef((/** @type {Props} */ props, ref) => {
    const element = useRef(/** @type {HTMLElement | null} */ (null));
    const binding = useRef(/** @type {Binding | null} */ (null));
    const rendered = renderedProps(props, boundProps);
    const renderedBefore = useRef(rendered);
    useCommitEffect(() => {
      if (!element.current) return;
      removeLeftAttributes(element.current, renderedBefore.current, rendered);
      renderedBefore.current = rendered;
      binding.current ??= new Binding(element.current, description);
      binding.current.update(props);
    });
    useImperativeHandle(ref, () => element.current, []);
    // The element may have set `upright` before the page is hydrated.
    return createElement(tag, { ...rendered, ref: element, suppressHydrationWarning: true });
  });
  Component.displayName = name;
  return Component;
}
