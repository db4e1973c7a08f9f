// What all views are made of.

import {h} from "./dom.js";

// Words and numbers.

export const GiB = 2 ** 30;
export const sum = (list, of) => list.reduce((total, item) => total + of(item), 0);
export const count = (n, one, many = one + "s") => `${n.toLocaleString("en")} ${n === 1 ? one : many}`;
export const bricksOf = volume =>
	volume.sets.flatMap(set => set.bricks.map(b => ({...b, volume, set: set.number})));
export const brickName = b => `${b.host}:${b.path}`;
export const isOn = value => /^(on|yes|true|enabled?|1)$/i.test(value.trim());
export const inBrackets = host => host.includes(":") ? `[${host}]` : host;
export const copies = v => v.redundancy ? `dispersed ${v.replica - v.redundancy} + ${v.redundancy}`
	: v.arbiter ? "2 copies + arbiter" : count(v.replica, "copy", "copies");

export function bytes(n) {
	const power = Math.floor(Math.log2(Math.max(n, 1)) / 10), value = n / 1024 ** power;
	return `${Number(value.toFixed(value < 100 ? 1 : 0))} ${["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"][power]}`;
}

// inGiB is for a form: the shortest number that gives n bytes again.
export function inGiB(n) {
	for (let digits = 1; ; digits++) {
		const value = Number((n / GiB).toPrecision(digits));
		if (digits === 17 || Math.round(value * GiB) === n) return value;
	}
}

// visible spells out the characters of a name that would not show, or would turn its neighbors around.
export const visible = name => name.replace(/[\p{Cc}\p{Bidi_Control}]/gu,
	c => ({"\n": "\\n", "\r": "\\r", "\t": "\\t"})[c] ?? "\\u" + c.charCodeAt(0).toString(16).padStart(4, "0"));

export function duration(nanoseconds) {
	const seconds = Math.ceil(nanoseconds / 1e9), minutes = Math.round(seconds / 60);
	if (seconds < 90) return `${seconds} s`;
	return minutes < 90 ? `${minutes} min` : `${Math.floor(minutes / 60)} h ${minutes % 60} min`;
}

export const when = time => new Date(time).toLocaleString([], {dateStyle: "medium", timeStyle: "medium"});

// Parts.

export const pill = ([tone, word]) => h("span.pill." + tone, word);
const tones = ["critical", "warning", "notice", "good", "idle"];
export const worstFirst = (list, of) => list.toSorted((a, b) => tones.indexOf(of(a)[0]) - tones.indexOf(of(b)[0]));
export const link = (kind, name, id = name) => h("a", {href: `#${kind}/${id}`}, name);
export const button = (kind, action, value, text) =>
	h("button" + kind, {type: "button", "data-action": action, value}, text);
export const tool = (state, ...args) => !state.login.readOnly && button(".small.tool", ...args);
export const primary = (state, ...args) => !state.login.readOnly && button(".primary", ...args);

// volumeAndKey splits a button's value at its first space. Paths and the keys of user options may contain more.
export const volumeAndKey = value => value.match(/^(\S+) ?(.*)$/s).slice(1);

export const command = text => h("div.command", h("code", text), button(".small", "copy", text, "Copy"));
export const none = text => h("p.none", text);
export const card = (name, tools, ...content) => h("section.card", h("div.head", h("h2", name), tools), content);
export const figure = (name, value, note) =>
	h("div.card.figure", h("span.dim", name), h("strong", value), h("span.dim", note));
export const search = () => h("input", {type: "search", placeholder: "Filter", "aria-label": "Filter"});
export const matching = (state, list, name) =>
	list.filter(item => name(item).toLowerCase().includes(state.filter));

export function room(used, total) {
	if (!total) return "–";
	return h("div.room", `${bytes(used)} of ${bytes(total)}`,
		h(used >= 0.9 * total ? "progress.warning" : "progress", {value: used, max: total}));
}

// limited shows the first of a long list, and a button for the rest.
export function limited(state, name, list, most, show) {
	if (list.length <= most || state.opened.has(name)) return show(list);
	return [show(list.slice(0, most)), button(".more", "more", name, `Show all ${list.length}`)];
}

// table has a column for each function in columns. On a phone the cells show their column's name themselves.
export function table(state, rows, columns, most = 100) {
	const names = Object.keys(columns);
	return limited(state, names[0], rows, most, shown => h("table",
		h("thead", h("tr", names.map(name => h("th", name)))),
		h("tbody", shown.map(row => h("tr", names.map(name => h("td", {"data-name": name}, columns[name](row))))))));
}
