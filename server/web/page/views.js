// How the page looks: functions from the answer of /v1/health to elements. They judge nothing: server/doctor has.

import {h} from "./dom.js";
import {span} from "./traffic.js";

// Words and numbers.

const sum = (list, of) => list.reduce((total, item) => total + of(item), 0);
const count = (n, one, many = one + "s") => `${n.toLocaleString("en")} ${n === 1 ? one : many}`;
const bricksOf = volume => volume.sets.flatMap(set => set.bricks.map(b => ({...b, volume, set: set.number})));
const copies = v => v.redundancy ? `dispersed ${v.replica - v.redundancy} + ${v.redundancy}`
	: v.arbiter ? "2 copies + arbiter" : count(v.replica, "copy", "copies");

function bytes(n) {
	const power = Math.floor(Math.log2(Math.max(n, 1)) / 10), value = n / 1024 ** power;
	return `${Number(value.toFixed(value < 100 ? 1 : 0))} ${["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"][power]}`;
}

function duration(nanoseconds) {
	const seconds = Math.ceil(nanoseconds / 1e9), minutes = Math.round(seconds / 60);
	if (seconds < 90) return `${seconds} s`;
	return minutes < 90 ? `${minutes} min` : `${Math.floor(minutes / 60)} h ${minutes % 60} min`;
}

const when = time => new Date(time).toLocaleString([], {dateStyle: "medium", timeStyle: "medium"});

// States are [tone, word]; the tones are the severities, good and idle.

const tones = ["critical", "warning", "notice", "good", "idle"];
const brickTones = {online: "good", offline: "critical", unknown: "warning", reset: "warning", joining: "notice"};

function volumeState(v) {
	if (v.status !== "Started") return ["idle", v.status.toLowerCase()];
	if (v.sets.some(set => !set.quorum)) return ["critical", "no quorum"];
	if (v.split) return ["critical", "split-brain"];
	if (v.sets.some(set => set.bricks.some(b => b.rot?.lost))) return ["critical", "corrupt files"];
	if (v.sets.some(set => set.missing)) return ["warning", "degraded"];
	return v.pending ? ["notice", "healing"] : ["good", "healthy"];
}

function nodeState(health, node) {
	if (!node.answers) return ["critical", "offline"];
	return urgent(health).some(f => f.node === node.hostname) ? ["warning", "needs attention"] : ["good", "connected"];
}

const urgent = health => health.findings.filter(f => f.severity !== "notice");
const worstFirst = (list, of) => list.toSorted((a, b) => tones.indexOf(of(a)[0]) - tones.indexOf(of(b)[0]));

// Parts.

const pill = ([tone, word]) => h("span.pill." + tone, word);
const link = (kind, name, id = name) => h("a", {href: `#${kind}/${id}`}, name);
const button = (kind, action, value, text) => h("button" + kind, {"data-action": action, value}, text);
const tool = (state, ...args) => !state.login.readOnly && button(".small.tool", ...args);
const command = text => h("div.command", h("code", text), button(".small", "copy", text, "Copy"));
const none = text => h("p.none", text);
const card = (name, tools, ...content) => h("section.card", h("div.head", h("h2", name), tools), content);
const figure = (name, value, note) => h("div.card.figure", h("span.dim", name), h("strong", value), h("span.dim", note));
const search = () => h("input", {type: "search", placeholder: "Filter", "aria-label": "Filter"});
const matching = (state, list, name) => list.filter(item => name(item).toLowerCase().includes(state.filter));

function room(used, total) {
	if (!total) return "–";
	return h("div.room", `${bytes(used)} of ${bytes(total)}`,
		h(used >= 0.9 * total ? "progress.warning" : "progress", {value: used, max: total}));
}

// limited shows the first of a long list, and a button for the rest.
function limited(state, name, list, most, show) {
	if (list.length <= most || state.opened.has(name)) return show(list);
	return [show(list.slice(0, most)), button(".more", "more", name, `Show all ${list.length}`)];
}

// table has a column for each function in columns. On a phone the cells show their column's name themselves.
function table(state, rows, columns, most = 100) {
	const names = Object.keys(columns);
	return limited(state, names[0], rows, most, shown => h("table",
		h("thead", h("tr", names.map(name => h("th", name)))),
		h("tbody", shown.map(row => h("tr", names.map(name => h("td", {"data-name": name}, columns[name](row))))))));
}

function findings(state, list) {
	const finding = f => h("article.finding." + f.severity,
		h("p", pill([f.severity, f.severity]), " ", f.problem),
		f.remedies.map(r => h("div.remedy", h("span.dim", r.when), command(r.command))));
	return h("div", list.length > 0 &&
		card("What needs attention", false, limited(state, "findings", list, 4, shown => shown.map(finding))));
}

const jobTones = {runs: "notice", completed: "good", failed: "critical", stopped: "idle"};
const jobTitle = j => j.subject ? `${j.kind}:${j.subject}` : j.kind;

function jobs(state, list) {
	const done = {rebalance: " moved", drain: " moved", scrub: " verified"};
	const order = (j, what, text) => tool(state, "job", `${j.volume} ${j.id} ${what}`, text);
	const controls = j => !["heal", "clone"].includes(j.kind) && ["runs", "waits", "paused"].includes(j.state) &&
		h("div.tools", j.state === "paused" ? order(j, "resume", "Resume") : order(j, "pause", "Pause"),
			order(j, "stop", "Stop"));
	const progress = ({kind, total: {scanned = 0, total = 0, files = 0} = {}}) => h("div.room",
		kind === "heal" ? count(total - scanned, "entry", "entries") + " to heal"
			: count(files, "file") + (done[kind] ?? ""),
		total > 0 && h("progress", {value: scanned, max: total}));
	return h("div", list.length > 0 && card("Healing and jobs", false, table(state, list, {
		Job: j => [jobTitle(j), " of ", link("volumes", j.volume)],
		State: j => [pill([jobTones[j.state] ?? "warning", j.state]), j.waiting && h("div.dim", j.waiting)],
		Progress: progress,
		"Time left": j => j.total?.left ? "about " + duration(j.total.left) : "–",
		"": controls,
	}, 10)));
}

function volumes(state, list, tools, most) {
	const online = bricks => `${bricks.filter(b => b.state === "online").length} of ${bricks.length} online`;
	return card("Volumes", [tools, !state.login.readOnly && button(".primary", "create", "", "New volume")],
		list.length === 0 ? none("No volumes.") : table(state, worstFirst(list, volumeState), {
			Volume: v => [link("volumes", v.name), v.claim && h("div.dim", "claim " + v.claim)],
			State: v => pill(volumeState(v)),
			Copies: copies,
			Bricks: v => online(bricksOf(v)),
			Mounts: v => v.mounts?.length ?? 0,
			Used: v => room(v.used, v.total),
		}, most));
}

function bricks(state, list, more) {
	return card("Bricks", false, list.length === 0 ? none("No bricks.") : table(state, list, {
		Brick: b => [link("nodes", b.host, b.node), ":" + b.path, b.arbiter && h("span.dim", " (arbiter)")],
		State: b => pill([brickTones[b.state] ?? "idle", b.state]),
		...more,
		"To heal": b => b.heal ? b.heal.total - (b.heal.split ?? 0) : "–",
		Disk: b => room(b.room?.total - b.room?.free, b.room?.total),
	}));
}

function mounts(state, list, tools) {
	return card("Connected", tools, list.length === 0 ? none("No mounts.") : table(state, list, {
		"Machine and process": m => m.process,
		Address: m => /^[\da-f]*[.:]/.test(m.address) ? m.address : "on a server",
		Volume: m => link("volumes", m.volume),
	}));
}

const mountsOf = v => (v.mounts ?? []).map(m => ({...m, volume: v.name}));
const role = node => node.leader ? "leader" : node.voter ? "voter" : "member";

// disks sums up the filesystems below bricks, each once.
function disks(bricks) {
	const rooms = [...new Map(bricks.filter(b => b.room).map(b => [b.node + b.room.filesystem, b.room])).values()];
	return [sum(rooms, r => r.total - r.free), sum(rooms, r => r.total)];
}

// space shows what can still be provisioned. That is far less than the disks' free space, which counts every copy and
// includes what is promised to existing volumes. A pool without devices provisions nothing.
function space({devices, provisionable: {replica3, arbiter, single}}, bricks) {
	if (devices.length > 0) {
		return figure("Largest new volume", bytes(replica3),
			`with 3 copies; ${bytes(arbiter)} with an arbiter, ${bytes(single)} with 1 copy`);
	}
	const [used, total] = disks(bricks);
	return figure("Free disk space", bytes(total - used), `of ${bytes(total)}, before replication`);
}

// graph draws some rates of a volume, or of the pool if its name is empty. The time axis grows to span.
function graph({traffic: {samples}}, volume, name, counters, format) {
	const rate = (sample, counter) => sample?.rates.get(volume)?.[counter] ?? 0, last = samples.at(-1);
	const peak = Math.max(0, ...samples.flatMap(s => counters.map(counter => rate(s, counter))));
	const width = Math.min(span, Math.max(30000, last ? last.time - samples[0].time : 0));
	const points = counter => samples.map(s =>
		[100 - 100 * (last.time - s.time) / width, 98 - 96 * rate(s, counter) / (peak || 1)]).join(" ");
	return card(name, counters.map(counter => h("span.pill." + counter, `${counter} ${format(rate(last, counter))}/s`)),
		h("svg", {viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": name},
			counters.map(counter => h("polyline." + counter, {points: points(counter)}))),
		h("p.none.axis", h("span", duration(width * 1e6) + " ago"), h("span", `peak ${format(peak)}/s`), h("span", "now")));
}

const graphs = (state, volume) => h("div.graphs",
	graph(state, volume, "Brick throughput", ["read", "written"], bytes),
	graph(state, volume, "Brick operations", ["operations"], n => Math.round(n).toLocaleString("en")));

function bitrot(state, v) {
	const order = (what, text) => v.status === "Started" && tool(state, "bitrot", `${v.name} ${what}`, text);
	if (!v.bitrot?.enabled) {
		return card("Bit rot", order("enable", "Enable"), none("Checksums are off, so corrupt data would go unnoticed."));
	}
	const {paused, frequency, throttle} = v.bitrot, all = bricksOf(v).filter(b => b.rot);
	const files = all.flatMap(brick => (brick.rot.files ?? []).map(file => ({...file, brick})));
	return card("Bit rot",
		[paused ? order("resume", "Resume scrubs") : [order("ondemand", "Scrub now"), order("pause", "Pause scrubs")],
			tool(state, "schedule", v.name, "Schedule"), order("disable", "Disable")],
		none(`Every read is verified. Scrubs are ${paused ? "paused" : `${frequency} and ${throttle}`}; ` +
			`${v.scrubbed ? "the last completed on " + when(v.scrubbed) : "none has completed yet"}. ` +
			`${count(sum(all, b => b.rot.repairedBlocks), "block")} repaired since the bricks started.`),
		files.length > 0 && table(state, files, {
			"Corrupt file": f => f.path,
			State: f => pill(f.lost ? ["critical", "beyond repair"] : ["warning", "awaits repair"]),
			Brick: f => `${f.brick.host}:${f.brick.path}`,
			Blocks: f => f.blocks,
		}, 10));
}

function quotas(state, v) {
	if (v.status !== "Started") return h("div");
	if (!v.quotas) return card("Quotas", tool(state, "enableQuota", v.name, "Enable"), none("Quotas are disabled."));
	const {limits, warnings = []} = v.quotas, number = n => n.toLocaleString("en");
	const stateOf = q => q.missing ? ["idle", "deleted"]
		: q.bytes.reached || q.inodes.reached ? ["warning", "full"]
		: [q.bytes, q.inodes].some(l => l.hard && l.used >= l.soft) ? ["notice", "over soft limit"]
		: ["good", "within limits"];
	return card("Quotas", [tool(state, "limit", v.name, "Add limit"), tool(state, "disableQuota", v.name, "Disable")],
		warnings.map(text => none(text + ".")),
		limits.length === 0 ? none("No directory has a limit.") : table(state, worstFirst(limits, stateOf), {
			Directory: q => q.path,
			State: q => pill(stateOf(q)),
			Used: q => q.bytes.hard ? room(q.bytes.used, q.bytes.hard) : bytes(q.bytes.used),
			Inodes: q => number(q.inodes.used) + (q.inodes.hard ? " of " + number(q.inodes.hard) : ""),
			"": q => h("div.tools", tool(state, "limit", `${v.name} ${q.path}`, "Change"),
				tool(state, "unlimit", `${v.name} ${q.path}`, "Remove")),
		}, 10));
}

const sessionTones = {Active: "good", Secondary: "good", Faulty: "warning"};
const sessionOrders = {Created: ["Start"], Stopped: ["Start"], Paused: ["Resume", "Stop"]};

function sessions(state, v) {
	return v.sessions && card("Geo-replication", [], table(state, v.sessions, {
		"Other site": s => [(s.primary ? "to " : "from ") + (s.peer || "?"), s.problem && h("div.dim", s.problem)],
		State: s => pill([sessionTones[s.status] ?? "idle", s.status.toLowerCase()]),
		"Last complete round": s => !s.round ? "none yet"
			: [duration(s.lag ?? 0) + " ago ", s.late && pill(["warning", "late"]), h("div.dim", when(s.synced))],
		"": s => s.primary && h("div.tools", (sessionOrders[s.status] ?? ["Pause", "Stop"]).map(
			order => tool(state, "session", `${v.name} ${s.peer} ${order.toLowerCase()}`, order))),
	}));
}

function snapshots(state, v) {
	const list = state.details.snapshots, {schedules = []} = v.snapshots ?? {}, started = v.status === "Started";
	return card("Snapshots",
		[started && tool(state, "snapshot", v.name, "Take snapshot"), tool(state, "snapshotSchedule", v.name, "Add schedule")],
		!list?.length ? none(list ? "No snapshots." : "Loading…") : table(state, list.toReversed(), {
			Snapshot: s => [s.name, s.description && h("div.dim", s.description)],
			Taken: s => when(s.created),
			State: s => [s.active ? "active " : "inactive ", s.lacking && pill(["warning", "degraded"])],
			"": s => h("div.tools",
				s.active ? tool(state, "deactivateSnapshot", s.name, "Deactivate")
					: tool(state, "activateSnapshot", s.name, "Activate"),
				tool(state, "cloneSnapshot", s.name, "Clone"),
				!started && tool(state, "restoreSnapshot", `${v.name} ${s.name}`, "Restore"),
				tool(state, "deleteSnapshot", s.name, "Delete")),
		}, 10),
		schedules.length > 0 && table(state, schedules, {
			Schedule: s => s.name,
			When: s => h("code", s.when),
			Keep: s => s.keep,
			Next: s => s.error ? pill(["warning", "failing"]) : when(s.next),
			"": s => h("div.tools", tool(state, "deleteSchedule", `${v.name} ${s.name}`, "Delete")),
		}));
}

function options(state, v) {
	const info = state.details.volume;
	return card("Options", tool(state, "option", v.name, "Set option"),
		!info ? none("Loading…") : table(state, info.options ?? [], {
			Option: o => o.key,
			Value: o => h("code", o.value),
			"": o => h("div.tools", tool(state, "option", `${v.name} ${o.key}`, "Change"),
				tool(state, "reset", `${v.name} ${o.key}`, "Reset")),
		}, 10));
}

// Pages.

// eventsPage merges the pool's events with the audit trail and the jobs that have ended.
function eventsPage(state) {
	const {audit, history} = state.details;
	if (!audit || !history) return card("Recent events", search(), none("Loading…"));
	const events = [
		...state.details.events.events.toReversed().map(e => ({time: e.time, what: e.message, by: "–",
			outcome: e.resolved ? ["good", "resolved"] : [e.severity, e.severity]})),
		...audit.entries.toReversed().map(e => ({time: e.time, what: `${e.event} ${e.about ?? ""}`,
			by: `${e.from} on ${e.node}`, outcome: e.refused ? ["warning", "refused"] : ["good", "done"], why: e.refused})),
		...history.map(j => ({time: j.ended ?? j.began, what: `${jobTitle(j)} of ${j.volume}`, by: "–",
			outcome: [jobTones[j.state] ?? "warning", j.state],
			why: j.total?.error || j.total?.failed > 0 && count(j.total.failed, "file") + " with problems"})),
	].sort((a, b) => Date.parse(b.time) - Date.parse(a.time));
	return card("Recent events", search(),
		audit.missing && none(`Without the events of ${audit.missing.join(", ")}, which did not respond.`),
		table(state, matching(state, events, e => `${e.what} ${e.by} ${e.outcome[1]}`), {
			Event: e => [e.what, e.why && h("div.dim", e.why)],
			Outcome: e => pill(e.outcome),
			By: e => e.by,
			Time: e => when(e.time),
		}, 50));
}

function overview(state) {
	const {health} = state, started = health.volumes.filter(v => v.status === "Started");
	const all = started.flatMap(bricksOf);
	const share = (list, is) => `${list.filter(is).length} / ${list.length}`;
	const tile = node => {
		const [tone, word] = nodeState(health, node);
		return h("a.tile." + tone, {href: "#nodes/" + node.uuid, title: `${node.hostname}: ${word}`}, node.hostname);
	};
	return [
		h("div.figures",
			figure("Nodes connected", share(health.nodes, n => n.answers), health.quorum ? "with quorum" : "no quorum"),
			figure("Volumes healthy", share(started, v => volumeState(v)[0] === "good"),
				count(health.volumes.flatMap(mountsOf).length, "mount")),
			figure("Bricks online", share(all, b => b.state === "online"),
				count(sum(started, v => v.pending), "entry", "entries") + " to heal"),
			space(health, all)),
		findings(state, health.findings),
		jobs(state, health.jobs.filter(j => j.state !== "completed" && j.state !== "stopped")),
		graphs(state, ""),
		card("Nodes", false, h("div.tiles", health.nodes.map(tile))),
		volumes(state, health.volumes, false, 10),
	];
}

function volumePage(state, name) {
	const {health} = state, v = health.volumes.find(v => v.name === name);
	if (!v) return none("There is no such volume.");
	const hosts = [...new Set(bricksOf(v).map(b => b.host))].slice(0, 3);
	return [
		h("div.title", h("h1", v.name), pill(volumeState(v)), v.claim && h("span.dim", "claim " + v.claim),
			!state.login.readOnly && (v.status === "Started" ? button(".tool", "stop", name, "Stop")
				: [button(".tool", "start", name, "Start"), button(".tool", "delete", name, "Delete")]),
			!state.login.readOnly && button(".primary", "grow", v.name, "Grow")),
		h("div.figures",
			figure("Size", bytes(v.size ?? v.total), v.size ? "size limit" : "disk capacity"),
			figure("Used", bytes(v.used), `${Math.round(100 * v.used / (v.total || 1))} %`),
			figure("Sets", v.sets.length, "of " + copies(v)),
			figure("To heal", v.pending, `${v.split} in split-brain`)),
		findings(state, health.findings.filter(f => f.volume === name)),
		jobs(state, health.jobs.filter(j => j.volume === name)),
		graphs(state, name),
		bricks(state, bricksOf(v), {Set: b => b.set}),
		sessions(state, v),
		snapshots(state, v),
		bitrot(state, v),
		quotas(state, v),
		mounts(state, mountsOf(v), command(`mount -t gofs ${hosts}:/${v.name} /mnt`)),
		options(state, v),
	];
}

function nodesPage(state) {
	const {health} = state, on = new Map(health.nodes.map(n => [n.uuid, []])), stateOf = n => nodeState(health, n);
	health.volumes.flatMap(bricksOf).forEach(b => on.get(b.node)?.push(b));
	return card("Nodes", search(), table(state, worstFirst(matching(state, health.nodes, n => n.hostname), stateOf), {
		Node: n => link("nodes", n.hostname, n.uuid),
		State: n => pill(stateOf(n)),
		Role: role,
		Version: n => n.version,
		Bricks: n => on.get(n.uuid).length,
		Disks: n => room(...disks(on.get(n.uuid))),
	}));
}

function nodePage(state, uuid) {
	const {health} = state, node = health.nodes.find(n => n.uuid === uuid);
	if (!node) return none("There is no such node.");
	const devices = health.devices.filter(d => d.node === uuid);
	return [
		h("div.title", h("h1", node.hostname), pill(nodeState(health, node)), h("span.dim", `${role(node)} · ${uuid}`)),
		findings(state, health.findings.filter(f => f.node === node.hostname)),
		card("Devices", command(`gofs device add ${node.hostname}:/DIRECTORY`),
			devices.length === 0 ? none("No devices.") : table(state, devices, {
				Device: d => d.path,
				State: d => pill(d.problem ? ["warning", "unusable"] : [d.state === "enabled" ? "good" : "idle", d.state]),
				Zone: d => d.zone ?? "–",
				Bricks: d => d.bricks,
				Allocated: d => room(d.promised, d.size),
			})),
		bricks(state, health.volumes.flatMap(bricksOf).filter(b => b.node === uuid),
			{Volume: b => link("volumes", b.volume.name)}),
	];
}

function page(state, [kind, name]) {
	switch (kind) {
	case "volumes":
		return name ? volumePage(state, name) :
			volumes(state, matching(state, state.health.volumes, v => `${v.name} ${v.claim ?? ""}`), search());
	case "nodes":
		return name ? nodePage(state, name) : nodesPage(state);
	case "events":
		return eventsPage(state);
	case "mounts":
		return mounts(state, matching(state, state.health.volumes.flatMap(mountsOf), m => Object.values(m).join(" ")),
			search());
	}
	return overview(state);
}

function poolState({health, trouble}) {
	if (trouble || !health) return ["idle", "Unknown"];
	const list = urgent(health);
	if (list.length) return [list[0].severity, count(list.length, "problem")];
	return health.volumes.some(v => v.pending) ? ["notice", "Healing"] : ["good", "All is well"];
}

export const title = state => state.login ? `${poolState(state)[1]} · gofs` : "gofs";

export function header(state, [kind]) {
	const tab = (to, name) => h("a", {href: "#" + to, "aria-current": to === kind}, name);
	return h("header",
		h("a.brand", {href: "#"}, h("img", {src: "icon.svg", alt: ""}), "gofs"),
		h("span", {role: "status"}, pill(poolState(state))),
		h("nav", tab("", "Overview"), tab("volumes", "Volumes"), tab("nodes", "Nodes"), tab("mounts", "Mounts"),
			tab("events", "Events")),
		h("span.dim.user", state.login.name, state.login.readOnly && " (read-only)"),
		button(".small", "logout", "", "Log out"));
}

export function main(state, place) {
	const {health, trouble} = state;
	const since = health ? ` Last updated at ${new Date(health.time).toLocaleTimeString()}.` : "";
	return h("main", h("p.error", {role: "alert"}, trouble !== "" && trouble + since),
		h(trouble ? "div.old" : "div", health ? page(state, place) : none("Loading…")));
}
