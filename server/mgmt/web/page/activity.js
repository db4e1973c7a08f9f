// What the bricks do: graphs of the past, and who keeps them busy now, as in gofs top.

import {h} from "./dom.js";
import {button, bytes, card, link, none, table} from "./parts.js";

const minute = 60 * 1000, hour = 60 * minute; // in milliseconds, as all times here

// Live samples. They come from the counters in /v1/health, so they cost the servers nothing.

const counters = ["read", "written", "operations", "time"];
const each = value => Object.fromEntries(counters.map(name => [name, value(name)]));
const add = (a, b) => each(name => (a?.[name] ?? 0) + b[name]);

// rateOf compares a brick's counters with the previous ones. A node may repeat a cached report, and a brick that has
// restarted counts from zero.
function rateOf(now, before) {
	if (before?.uptime === now.uptime) return before.rate;
	if (!before || before.uptime > now.uptime) return each(() => 0);
	return each(name => Math.max(now[name] - before[name], 0) * 1e9 / (now.uptime - before.uptime));
}

// record returns traffic, which is null at first, with one more sample. A sample has the rates per second by volume,
// and those of the pool under "".
export function record(traffic, health) {
	const bricks = new Map(), rates = new Map(), to = Date.now(), from = traffic?.to;
	for (const v of health.volumes) {
		for (const b of v.sets.flatMap(set => set.bricks).filter(b => b.traffic)) {
			const rate = rateOf(b.traffic, traffic?.bricks.get(b.node + b.path));
			bricks.set(b.node + b.path, {...b.traffic, rate});
			for (const name of [v.name, ""]) rates.set(name, add(rates.get(name), rate));
		}
	}
	const recent = traffic?.samples.filter(s => to - s.from <= 5 * minute);
	return {bricks, to, samples: traffic ? [...recent, {from, to, rates}] : []};
}

// A series is a list of {from, to, read, written, operations, latency}, oldest first. It may have gaps.

function liveSeries({samples}, volume) {
	return samples.map(({from, to, rates}) => {
		const r = rates.get(volume) ?? each(() => 0);
		return {from, to, ...r, latency: r.time / (r.operations || 1)};
	});
}

function recordedSeries({until, period, samples}) {
	const start = i => Date.parse(until) - (samples.length - i) * period / 1e6;
	return samples.flatMap((rates, i) => rates ? {from: start(i), to: start(i + 1), ...rates} : []);
}

// fetchHistory returns the last day and the last hour of a volume, or of the pool if its name is empty.
export async function fetchHistory(api, volume) {
	const ask = span => api("GET", `/v1/activity/history?volume=${volume}&span=${span * 1e6}`);
	const [day, last] = await Promise.all([ask(24 * hour), ask(hour)]);
	return {day: recordedSeries(day), hour: recordedSeries(last), missing: day.missing, fetched: Date.now()};
}

// seriesOf returns what the chosen range shows. A young volume gets the finer series, since that has all there is.
function seriesOf(state, volume) {
	const {history} = state.details;
	if (state.range === "live" || !history?.day.length) return liveSeries(state.traffic, volume);
	const young = history.day.at(-1).to - history.day[0].from <= hour && history.hour.length > 0;
	return state.range === "hour" || young ? history.hour : history.day;
}

const number = n => (n < 10 ? Number(n.toFixed(1)) : Math.round(n)).toLocaleString("en");
const formats = {
	read: n => bytes(n) + "/s",
	written: n => bytes(n) + "/s",
	operations: n => number(n) + "/s",
	latency: nanoseconds => (nanoseconds / 1e6).toFixed(2) + " ms",
};

// stretches splits a series at its gaps.
function stretches(series) {
	const all = [];
	series.forEach((s, i) => series[i - 1]?.to === s.from ? all.at(-1).push(s) : all.push([s]));
	return all;
}

// graph draws some figures of a series, and shows their present values above it.
function graph(name, figures, series, present) {
	const to = series.at(-1)?.to ?? Date.now(), width = Math.max(to - (series[0]?.from ?? to), minute / 2);
	const height = s => Math.max(...figures.map(figure => s[figure])), format = formats[figures[0]];
	const highest = series.reduce((best, s) => height(s) > height(best) ? s : best, series[0]);
	const peak = highest ? height(highest) : 0;
	const point = (time, value) => [100 - 100 * (to - time) / width, 98 - 96 * value / (peak || 1)];
	const line = (stretch, figure) => h("polyline." + figure, {points: [point(stretch[0].from, stretch[0][figure]),
		...stretch.map(s => point((s.from + s.to) / 2, s[figure])),
		point(stretch.at(-1).to, stretch.at(-1)[figure])].join(" ")});
	const clock = time => new Date(time).toLocaleTimeString([], {hour: "numeric", minute: "2-digit",
		second: width < 10 * minute ? "2-digit" : undefined, weekday: width > 12 * hour ? "short" : undefined});
	return card(name,
		figures.map(figure => h("span.pill." + figure,
			`${figures.length > 1 ? figure : "now"} ${format(present?.[figure] ?? 0)}`)),
		h("p.none.axis", peak ? `Peak ${format(peak)} at ${clock(highest.from)}` : "Idle"),
		h("svg", {viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": name},
			figures.map(figure => stretches(series).map(stretch => line(stretch, figure)))),
		h("p.none.axis", [1, 0.5, 0].map(share => h("span", clock(to - share * width)))));
}

// choice is a row of buttons of which one is pressed.
const choice = (action, chosen, labels) => h("div.choice", Object.entries(labels).map(([value, label]) =>
	h("button.small", {type: "button", "data-action": action, value, "aria-pressed": value === chosen}, label)));

// graphs draws the rates of a volume, or of the pool if its name is empty.
export function graphs(state, volume) {
	const series = seriesOf(state, volume), present = liveSeries(state.traffic, volume).at(-1);
	const missing = state.range !== "live" && state.details.history?.missing;
	return h("div",
		h("div.range", h("span.dim", "The work of the bricks; a write counts once for each copy.",
			missing && ` The history of ${missing.join(", ")} is missing while there is no answer from there.`),
			choice("range", state.range, {day: "Day", hour: "Hour", live: "Live"})),
		h("div.graphs",
			graph("Throughput", ["read", "written"], series, present),
			graph("Operations", ["operations"], series, present),
			graph("Latency", ["latency"], series, present)));
}

// busiest lists who keeps the bricks of a volume busy, or those of the pool if its name is empty.
export function busiest(state, volume) {
	const {activity} = state.details;
	const list = (name, rows, subject) => card(name, false, !rows?.length ? none(activity ? "None." : "Watching…")
		: table(state, rows, {
			...subject,
			...volume ? {} : {Volume: r => link("volumes", r.volume, r.volume + "/activity")},
			Operations: r => formats.operations(r.operations),
			Read: r => formats.read(r.read),
			Written: r => formats.written(r.written),
			Latency: r => formats.latency(r.latency),
		}, 5));
	return h("div.busiest",
		activity?.missing && none(`No answer from ${activity.missing.join(", ")}.`),
		!volume && list("Busy volumes", activity?.volumes, {}),
		list("Busy clients", activity?.clients,
			{Client: ({client: c}) => [`${c.name} ${c.label}`, h("div.dim", c.address)]}),
		list("Busy bricks", activity?.bricks, {Brick: r => r.brick}),
		list("Busy files", activity?.files, {File: r => r.file}));
}
