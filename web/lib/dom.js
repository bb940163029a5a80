// Creates and updates elements. Texts never become markup.

const SVG_TAGS = new Set(['svg', 'path']);

const nodes = (children) => [children].flat(Infinity).filter((child) => child != null && child !== false && child !== '');

/** Creates an element: h('a.button', { href }, 'Text'). The attributes are optional. */
export function h(selector, ...children) {
  const [tag, ...classes] = selector.split('.');
  const element = SVG_TAGS.has(tag) ? document.createElementNS('http://www.w3.org/2000/svg', tag) : document.createElement(tag);
  const attributes = children[0]?.constructor === Object ? children.shift() : {};
  for (const [name, value] of Object.entries(attributes)) {
    if (value == null || value === false) continue;
    if (name === 'class') classes.push(value);
    else if (name === 'key') element.key = value;
    else if (name === 'style') Object.entries(value).forEach((property) => element.style.setProperty(...property));
    else if (name.startsWith('on')) element[name] = (element.handlers ??= {})[name] = value;
    else element.setAttribute(name, value === true ? '' : value);
  }
  if (classes.length) element.setAttribute('class', classes.join(' '));
  element.append(...nodes(children));
  return element;
}

/** Replaces the children of an element. */
export function replace(parent, ...children) {
  parent.replaceChildren(...nodes(children));
}

/** Changes the children of an element to look like the given ones. Focus, selection and scroll positions remain. */
export function update(parent, ...children) {
  const wanted = nodes(children).map((child) => (child instanceof Node ? child : new Text(child)));
  const keys = new Set(wanted.map((node) => node.key));
  for (const node of [...parent.childNodes]) if (node.key && !keys.has(node.key)) node.remove();
  let current = parent.firstChild;
  for (const node of wanted) {
    if (current?.nodeName === node.nodeName && current.key === node.key) {
      copy(node, current);
      current = current.nextSibling;
    } else {
      parent.insertBefore(node, current);
    }
  }
  while (parent.childNodes.length > wanted.length) parent.lastChild.remove();
}

function copy(from, to) {
  if (from instanceof Text) {
    if (to.data !== from.data) to.data = from.data;
    return;
  }
  for (const name of to.getAttributeNames()) if (!from.hasAttribute(name)) to.removeAttribute(name);
  for (const { name, value } of from.attributes) {
    if (to.getAttribute(name) === value) continue;
    // The content security policy forbids setting this attribute as a text.
    if (name === 'style') to.style.cssText = value;
    else to.setAttribute(name, value);
  }
  for (const name in { ...to.handlers, ...from.handlers }) to[name] = from[name];
  to.handlers = from.handlers;
  update(to, [...from.childNodes]);
}

/** Returns a function that calls `action` after a pause in typing. */
export function debounce(action, milliseconds = 150) {
  let timer;
  return () => {
    clearTimeout(timer);
    timer = setTimeout(action, milliseconds);
  };
}
