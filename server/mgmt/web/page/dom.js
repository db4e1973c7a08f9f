// Elements from data. Names come from clients and disks, so they only ever become text, never markup.

export const $ = selector => document.querySelector(selector);

// h makes an element: h("a.big.red", {href}, children...). Children that are false or undefined are left out.
export function h(kind, ...children) {
	const [tag, ...classes] = kind.split(".");
	const element = ["svg", "polyline"].includes(tag)
		? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
	element.classList.add(...classes);
	if (children[0]?.constructor === Object) {
		for (const [name, value] of Object.entries(children.shift())) element.setAttribute(name, value);
	}
	element.append(...children.flat(Infinity).filter(child => child !== false && child !== undefined));
	return element;
}

// update makes shown look like wanted. Replacing it would lose the focus and the selection at each refresh.
export function update(shown, wanted) {
	if (shown.isEqualNode(wanted)) return;
	if (shown.nodeName !== wanted.nodeName || shown.nodeType === Node.TEXT_NODE) return shown.replaceWith(wanted);
	for (const name of shown.getAttributeNames()) if (!wanted.hasAttribute(name)) shown.removeAttribute(name);
	for (const {name, value} of wanted.attributes) shown.setAttribute(name, value);
	const before = [...shown.childNodes], after = [...wanted.childNodes];
	after.forEach((child, i) => i < before.length ? update(before[i], child) : shown.append(child));
	before.slice(after.length).forEach(child => child.remove());
}
