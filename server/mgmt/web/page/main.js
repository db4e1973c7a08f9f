// What the page does: logging in, asking the node again and again, and the forms. views.js says how it looks.
// bricks.js, clients.js, findings.js, geo.js, nodes.js and trash.js have both the views and actions of a subject.

import {fetchHistory, record} from "./activity.js";
import {brickActions} from "./bricks.js";
import {clientActions} from "./clients.js";
import {ask, onSubmit, open, tell} from "./dialogs.js";
import {$, update} from "./dom.js";
import {remedyActions} from "./findings.js";
import {geoActions} from "./geo.js";
import {nodeActions} from "./nodes.js";
import {GiB, sum, volumeAndKey} from "./parts.js";
import {trashActions} from "./trash.js";
import {header, main, title} from "./views.js";

const pause = 2000; // milliseconds between two looks

// All that the views show. trouble says why health is old; opened are the long lists that are shown in full.
// details are the answers that only the present page needs; range is how far the graphs go back.
const state = {login: null, health: null, traffic: null, details: {}, trouble: "", filter: "", opened: new Set(),
	range: "day"};
const sleep = milliseconds => new Promise(wake => setTimeout(wake, milliseconds));
const place = () => location.hash.slice(1).split("/");
const volumeCalled = name => state.health.volumes.find(v => v.name === name);

// api sends a request, waits for its outcome, and throws the sentence of a refusal.
async function api(method, path, body) {
	let response;
	try {
		response = await fetch(path, {method, body: JSON.stringify(body), signal: AbortSignal.timeout(20000),
			headers: {Authorization: "Bearer " + encodeURIComponent(sessionStorage.token)}});
	} catch {
		throw new Error("This node is not responding. Reload the page, or open it on another node.");
	}
	const answer = await response.json();
	if (response.status === 202) return api("GET", answer.location);
	if (response.status === 401) {
		answer.message = "This token is wrong, or it was revoked.";
		logOut(answer.message);
	}
	if (!response.ok) throw Object.assign(new Error(answer.message), {status: response.status});
	return answer;
}

function draw() {
	$("#login").hidden = Boolean(state.login);
	$("#pool").hidden = !state.login;
	document.title = title(state);
	if (!state.login) return $("main").replaceChildren();
	update($("header"), header(state, place()));
	update($("main"), main(state, place()));
}

// lookCloser fetches the details. The audit log is collected from all nodes, so they are refreshed less often.
async function lookCloser(fresh) {
	const [kind, name, tab] = place(), {details} = state;
	if (!fresh && performance.now() - details.time < 5 * pause) return;
	if (kind === "" || kind === "activity" || tab === "activity" && volumeCalled(name)) {
		if (kind !== "") watchActivity(details, name ?? "");
		if (!(Date.now() - details.history?.fetched < 60000)) details.history = await fetchHistory(api, name ?? "");
	} else if (kind === "events") {
		[details.events, details.audit, details.jobs] =
			await Promise.all(["events", "audit", "jobs/history"].map(path => api("GET", "/v1/" + path)));
	} else if (kind === "clients" || tab === "clients") {
		details.clients = await api("GET", "/v1/clients") ?? [];
	} else if (tab === "snapshots" && volumeCalled(name)) {
		details.snapshots = await api("GET", "/v1/snapshots?volume=" + name) ?? [];
		measureSnapshots(details);
	} else if (tab === "options" && volumeCalled(name)) {
		const [volume, all] = await Promise.all(["", "/options"].map(path => api("GET", `/v1/volumes/${name}${path}`)));
		details.options = (volume.options ?? []).map(o => all.find(known => known.key === o.key) ?? o);
	}
	details.time = performance.now();
}

// watchActivity keeps details.activity current while its page is visible. Each answer takes an interval.
async function watchActivity(details, volume) {
	if (details.watching) return;
	details.watching = true;
	try {
		while (state.details === details && !document.hidden) {
			details.activity = await api("GET", "/v1/activity?rows=20&volume=" + volume);
			draw();
		}
	} catch {
		details.activity = undefined; // look reports the error, and lookCloser begins again
	}
	details.watching = false;
}

// measureSnapshots fills in details.sizes, newest first. The bricks have to examine each changed file for that, so it
// runs in the background, and only when the tab is opened or the list has changed.
async function measureSnapshots(details) {
	const names = details.snapshots.map(s => s.name).toReversed();
	if (details.measuring || details.measured === String(names)) return;
	Object.assign(details, {measuring: true, measured: String(names), sizes: details.sizes ?? new Map()});
	for (const name of names) {
		if (state.details !== details) return;
		const [snapshot] = await api("GET", `/v1/snapshots/${name}/status`).catch(() => []); // its size stays unknown
		const bricks = snapshot?.bricks?.filter(b => !b.problem);
		if (bricks?.length) details.sizes.set(name, sum(bricks, b => b.bytes));
		draw();
	}
	details.measuring = false;
}

async function look(fresh = false) {
	try {
		const health = await api("GET", "/v1/health?fresh=" + fresh);
		health.nodes.sort((a, b) => a.hostname.localeCompare(b.hostname, "en", {numeric: true}));
		if (!state.login) return;
		Object.assign(state, {health, traffic: record(state.traffic, health), trouble: ""});
		await lookCloser(fresh);
	} catch (error) {
		state.trouble = error.message;
	}
	draw();
}

async function logIn(token) {
	sessionStorage.token = token;
	state.login = await api("GET", "/v1/login");
	state.trouble = "";
	$("#login").reset();
	draw();
	await look();
}

function logOut(why) {
	delete sessionStorage.token;
	Object.assign(state, {login: null, health: null, traffic: null, details: {}});
	document.querySelectorAll("dialog").forEach(dialog => dialog.close());
	$("#login .error").textContent = why;
	draw();
}

function askForSize(fields, bySize) {
	fields.bySize.disabled = !bySize;
	fields.byBricks.disabled = bySize;
}

const sizeIn = fields => ({size: Math.round(fields.size.value * GiB)});
const bricksIn = fields => ({bricks: fields.bricks.value.trim().split(/\s+/), force: fields.force.checked});

async function create(fields) {
	const name = fields.volume.value, [replica, arbiter, redundancy] = fields.copies.value.split(" ").map(Number);
	if (fields.byBricks.disabled) {
		await api("POST", "/v1/volumes", {name, replica, arbiter, redundancy, ...sizeIn(fields)});
	} else {
		await api("PUT", `/v1/volumes/${name}`, {replica, arbiter, redundancy, ...bricksIn(fields)});
		await api("POST", `/v1/volumes/${name}/start`);
	}
	await look(true);
	location.hash = "volumes/" + name;
}

async function grow(fields) {
	const volume = "/v1/volumes/" + fields.volume.value;
	if (fields.byBricks.disabled) {
		return begin("POST", volume + "/expand", sizeIn(fields)); // it lasts if the volume has to be split
	}
	await api("POST", volume + "/add-brick", bricksIn(fields));
	if (fields.rebalance.checked) await api("POST", volume + "/rebalance", {what: "start"});
	await look(true);
}

const change = (method, volume, path, body) => request(method, `/v1/volumes/${volume}${path}`, body);

// request asks for a change, and shows the result.
async function request(method, path, body) {
	const answer = await api(method, path, body);
	await look(true);
	tell(answer?.warning ?? answer?.note ?? (answer?.warnings ?? answer?.notes)?.join("\n"));
}

// begin is request for a change that lasts until bricks have been copied. It waits only for an early refusal, and
// tells of a later one. 503 is none: the node has stopped waiting, and the pool goes on.
async function begin(method, path, body) {
	const outcome = request(method, path, body);
	await Promise.race([outcome, sleep(2 * pause)]);
	outcome.catch(error => error.status !== 503 && tell(error.message));
}

const setOptions = (fields, options) => change("PATCH", fields.volume.value, "/options",
	{options: Object.entries(options).map(([key, value]) => ({key, value}))});

// addSchedule does not replace a schedule, as the API would: if that one keeps more snapshots, they would be deleted.
async function addSchedule(fields) {
	const volume = fields.volume.value, name = fields.schedule.value;
	if ((await api("GET", `/v1/volumes/${volume}/schedules`)).some(s => s.name === name)) {
		throw new Error(`Schedule ${name} exists. Choose another name, or delete that schedule first.`);
	}
	await change("PUT", volume, "/schedules/" + encodeURIComponent(name),
		{when: fields.when.value, keep: Number(fields.keep.value)});
}

const quotaOf = (name, path) => volumeCalled(name).quotas?.limits.find(q => q.path === path);

// setLimits gives a directory these limits. 0 removes one.
async function setLimits(name, path, bytes, inodes) {
	const old = quotaOf(name, path), send = (op, hard) => change("POST", name, "/quota", {op, path, hard});
	if (bytes || old?.bytes.hard) await send(bytes ? "limit-usage" : "remove", bytes);
	if (inodes || old?.inodes.hard) await send(inodes ? "limit-objects" : "remove-objects", inodes);
}

// page is what the other modules need for their actions.
const page = {state, api, look, request, change, begin};

// What the buttons of the views do, by their data-action. Each gets the button's value.
const actions = {
	...brickActions(page),
	...clientActions(page),
	...geoActions(page),
	...nodeActions(page),
	...remedyActions(page),
	...trashActions(page),
	logout: () => logOut(""),
	more(list) {
		state.opened.add(list);
		draw();
	},
	range(range) {
		state.range = range;
		draw();
	},
	async copy(text, button) {
		await navigator.clipboard.writeText(text);
		button.textContent = "Copied";
	},
	create() {
		const fields = open($("#create"));
		fields.by.value = state.health.devices.length ? "size" : "bricks";
		fields.by.onchange = () => askForSize(fields, fields.by.value === "size");
		fields.by.onchange();
	},
	grow(name) {
		const fields = open($("#grow")), size = volumeCalled(name).size ?? 0;
		fields.volume.value = name;
		fields.size.min = size / GiB;
		fields.size.value = 2 * size / GiB;
		askForSize(fields, size > 0);
	},
	start: name => change("POST", name, "/start"),
	stop: name => ask(`Stop ${name}?`, "Its files will be inaccessible on every mount until it is started again.",
		() => change("POST", name, "/stop")),
	delete: name => ask(`Delete ${name}?`,
		volumeCalled(name).size ? "All its files will be destroyed." : "Its bricks will keep their files.", async () => {
			await change("DELETE", name, "");
			location.hash = "volumes";
		}, name),
	async option(value) {
		const [name, key] = volumeAndKey(value), all = await api("GET", `/v1/volumes/${name}/options`);
		const fields = open($("#option")), present = () => all.find(o => o.key === fields.key.value)?.value ?? "";
		$("#keys").replaceChildren(...all.filter(o => !o.noEffect).map(o => new Option(o.key)));
		fields.volume.value = name;
		fields.key.value = key;
		fields.setting.value = fields.setting.placeholder = present();
		fields.key.oninput = () => fields.setting.placeholder = present();
	},
	reset(value) {
		const [name, key] = volumeAndKey(value);
		ask(`Reset ${key}?`, "It will go back to its default.",
			() => change("DELETE", name, "/options/" + encodeURIComponent(key)));
	},
	enableQuota: name => change("POST", name, "/quota", {op: "enable"}),
	disableQuota: name => ask("Disable quotas?", "All limits will be deleted.",
		() => change("POST", name, "/quota", {op: "disable"})),
	limit(value) {
		const [name, path] = volumeAndKey(value), fields = open($("#limit"));
		fields.volume.value = name;
		fields.path.value = path;
		fields.path.oninput = () => { // an empty field would remove the directory's present limit
			const old = quotaOf(name, fields.path.value);
			if (!old) return;
			fields.size.value = old.bytes.hard / GiB || "";
			fields.inodes.value = old.inodes.hard || "";
		};
		fields.path.oninput();
	},
	unlimit(value) {
		const [name, path] = volumeAndKey(value);
		ask(`Remove the limits of ${path}?`, "Its files will stay.", () => setLimits(name, path, 0, 0));
	},
	job(value) {
		const [name, id, what] = value.split(" "), act = () => change("POST", name, "/jobs/" + id, {what});
		return what === "stop" ? ask("Stop this job?", "Unlike a paused job, it cannot be resumed.", act) : act();
	},
	snapshot(name) {
		open($("#snapshot")).volume.value = name;
	},
	snapshotSchedule(name) {
		open($("#snapshot-schedule")).volume.value = name;
	},
	cloneSnapshot(name) {
		open($("#clone")).snapshot.value = name;
	},
	activateSnapshot: name => request("POST", `/v1/snapshots/${name}/activate`),
	deactivateSnapshot: name => ask(`Deactivate ${name}?`, "Its files will be inaccessible until it is activated again.",
		() => request("POST", `/v1/snapshots/${name}/deactivate`)),
	deleteSnapshot: name => ask(`Delete ${name}?`, "The versions of files that only it has will be lost.",
		() => request("DELETE", "/v1/snapshots/" + name)),
	restoreSnapshot(value) {
		const [volume, name] = value.split(" ");
		ask(`Restore ${volume} to ${name}?`, "All changes that are not in a snapshot will be lost.",
			() => request("POST", `/v1/snapshots/${name}/restore`), volume);
	},
	deleteSchedule(value) {
		const [volume, name] = value.split(" ");
		ask(`Delete schedule ${name}?`, "Its snapshots will be kept.", () => change("DELETE", volume, "/schedules/" + name));
	},
	bitrot(value) {
		const [name, what] = value.split(" "), act = () => change("POST", name, "/bitrot", {what});
		return what === "disable" ? ask("Disable bit rot detection?", "All checksums will be discarded.", act) : act();
	},
	schedule(name) {
		const fields = open($("#schedule")), {frequency, throttle} = volumeCalled(name).bitrot;
		fields.volume.value = name;
		fields.frequency.value = frequency;
		fields.throttle.value = throttle;
	},
};

onSubmit($("#login"), fields => logIn(fields.token.value.trim()));
onSubmit($("#create form"), create);
onSubmit($("#grow form"), grow);
onSubmit($("#limit form"), fields =>
	setLimits(fields.volume.value, fields.path.value, Math.round(fields.size.value * GiB), Number(fields.inodes.value)));
onSubmit($("#snapshot form"), fields => request("POST", "/v1/snapshots",
	{volume: fields.volume.value, name: fields.snapshot.value, description: fields.description.value}));
onSubmit($("#snapshot-schedule form"), addSchedule);
onSubmit($("#clone form"), async fields => {
	await request("POST", `/v1/snapshots/${fields.snapshot.value}/clone`, {name: fields.volume.value});
	location.hash = "volumes/" + fields.volume.value;
});
onSubmit($("#option form"), fields => setOptions(fields, {[fields.key.value.trim()]: fields.setting.value}));
onSubmit($("#schedule form"), fields => setOptions(fields,
	{"features.scrub-freq": fields.frequency.value, "features.scrub-throttle": fields.throttle.value}));
document.addEventListener("click", async ({target}) => {
	const pending = actions[target.dataset.action]?.(target.value, target);
	if (!pending) return;
	target.disabled = true;
	await pending.catch(error => tell(error.message));
	target.disabled = false;
});
$("#pool").addEventListener("input", ({target}) => {
	state.filter = target.value.toLowerCase();
	draw();
});
addEventListener("hashchange", () => {
	Object.assign(state, {details: {}, filter: "", opened: new Set()});
	if (!document.activeElement.closest(".tabs")) $("main").replaceChildren(); // a tab keeps the focus
	draw();
	scrollTo(0, 0);
	if (state.health) lookCloser(true).then(draw, () => {}); // the next look reports an error
});

if (sessionStorage.token) await logIn(sessionStorage.token).catch(error => logOut(error.message));
draw();
for (;;) {
	await sleep(document.hidden ? 5 * pause : pause);
	if (state.login) await look();
}
