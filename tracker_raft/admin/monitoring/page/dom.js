// Fills templates. Everything becomes text, never markup.

const HIDDEN = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}]/gu;

/** Text of others with its invisible characters escaped, as the command line shows it. */
export function shown(text) {
  return String(text).replace(HIDDEN, (one) => `\\u{${one.codePointAt(0).toString(16)}}`);
}

/** The element inside `root` that is marked data-is="name". */
export function part(root, name) {
  return root.querySelector(`[data-is="${name}"]`);
}

/** Set the text of marked elements. An unchanged text is not touched, so that a selection stays. */
export function fill(root, texts) {
  for (const [name, value] of Object.entries(texts)) {
    const element = part(root, name);
    const text = shown(value);
    if (element.textContent !== text) element.textContent = text;
  }
}

/**
 * Show `items` in `parent`, each by a copy of the template `template`. An element stays the same as
 * long as its key is there, so what was opened or focused stays so. Items may have the same key.
 * @param {function} key  of an item
 * @param {function} show  called with the element and the item
 */
export function repeat(parent, template, items, key, show) {
  const known = new Map([...parent.children].map((element) => [element.dataset.key, element]));
  const seen = new Map();
  let before = parent.firstElementChild;
  for (const item of items) {
    const own = String(key(item));
    seen.set(own, (seen.get(own) ?? 0) + 1);
    const name = `${seen.get(own)} ${own}`;
    let element = known.get(name);
    known.delete(name);
    if (!element) {
      element = document.getElementById(template).content.firstElementChild.cloneNode(true);
      element.dataset.key = name;
    }
    if (element === before) before = before.nextElementSibling;
    else parent.insertBefore(element, before);
    show(element, item);
  }
  for (const element of known.values()) element.remove();
}
