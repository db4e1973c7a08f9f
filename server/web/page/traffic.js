// Turns the bricks' counters into rates. The history lives in the browser tab, so it costs the servers nothing.

export const span = 5 * 60 * 1000; // milliseconds of history

const counters = ["read", "written", "operations"];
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
	const bricks = new Map(), rates = new Map(), time = performance.now();
	for (const v of health.volumes) {
		for (const b of v.sets.flatMap(set => set.bricks).filter(b => b.traffic)) {
			const rate = rateOf(b.traffic, traffic?.bricks.get(b.node + b.path));
			bricks.set(b.node + b.path, {...b.traffic, rate});
			for (const name of [v.name, ""]) rates.set(name, add(rates.get(name), rate));
		}
	}
	return {bricks, samples: traffic ? [...traffic.samples.filter(s => time - s.time <= span), {time, rates}] : []};
}
