// What the page does: logging in, asking the node again and again, and the forms. views.js says how it looks.
// bricks.js, clients.js, findings.js, geo.js, nodes.js, quotas.js, s3.js and trash.js have a subject's views and
// actions.

import {fetchHistory, record} from "./activity.js";
import {brickActions} from "./bricks.js";
import {clientActions} from "./clients.js";
import {ask, onSubmit, open, tell, warn} from "./dialogs.js";
import {$, update} from "./dom.js";
import {remedyActions} from "./findings.js";
import {geoActions} from "./geo.js";
import {nodeActions} from "./nodes.js";
import {GiB, inGiB, isOn, sum, volumeAndKey} from "./parts.js";
import {quotaActions} from "./quotas.js";
import {after, refused} from "./requests.js";
import {s3Actions} from "./s3.js";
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

// send makes one HTTP request. lost is what to say if there is no answer.
async function send(method, path, body, lost) {
	try {
		const response = await fetch(path, {method, body: JSON.stringify(body), signal: AbortSignal.timeout(20000),
			headers: {Authorization: "Bearer " + encodeURIComponent(sessionStorage.token)}});
		return [response.status, await response.json()];
	} catch {
		throw new Error(`This node is not responding${lost}. Reload the page, or open it on another node.`);
	}
}

// api sends a request, waits for its outcome, and throws the sentence of a refusal.
async function api(method, path, body) {
	const lost = method === "GET" ? "" : ", so the change may or may not have been made";
	let [status, answer] = await send(method, path, body, lost);
	while (status === 202) [status, answer] = await send("GET", answer.location, undefined, lost);
	if (status === 401) {
		answer.message = "This token is wrong, or it was revoked.";
		logOut(answer.message);
	}
	if (status !== 200) throw Object.assign(new Error(answer.message), {status});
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
		[details.clients, details.invitations] =
			await Promise.all(["", "/invitations"].map(async path => await api("GET", "/v1/clients" + path) ?? []));
	} else if (kind === "s3") {
		details.s3Keys = await api("GET", "/v1/s3/keys");
	} else if (tab === "snapshots" && volumeCalled(name)) {
		details.options = await api("GET", `/v1/volumes/${name}/options`);
		details.snapshots = await api("GET", "/v1/snapshots?volume=" + name) ?? [];
		measureSnapshots(details);
	} else if (tab === "options" && volumeCalled(name)) {
		const [volume, all] = await Promise.all(["", "/options"].map(path => api("GET", `/v1/volumes/${name}${path}`)));
		details.chosen = (volume.options ?? []).map(o => all.find(known => known.key === o.key) ?? o);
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
	$("#requests").replaceChildren(); // those of an earlier login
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

// checkUnused refuses the name of a volume. The API would take a request that matches it for a repetition, and succeed.
async function checkUnused(name) {
	try {
		await api("GET", "/v1/volumes/" + encodeURIComponent(name));
	} catch (error) {
		if (error.status === 404) return;
		throw error;
	}
	throw new Error(`Volume ${name} exists. Choose another name.`);
}

async function create(fields) {
	const name = fields.volume.value, [replica, arbiter, redundancy] = fields.copies.value.split(" ").map(Number);
	await checkUnused(name);
	if (fields.byBricks.disabled) {
		await request("POST", "/v1/volumes", {name, replica, arbiter, redundancy, ...sizeIn(fields)});
	} else {
		await change("PUT", name, "", {replica, arbiter, redundancy, ...bricksIn(fields)});
		await change("POST", name, "/start").catch(after("The volume was created, but not started"));
	}
	return "volumes/" + name;
}

async function grow(fields) {
	const name = fields.volume.value;
	if (fields.byBricks.disabled) return change("POST", name, "/expand", sizeIn(fields));
	if (!fields.rebalance.checked) return change("POST", name, "/add-brick", bricksIn(fields));
	tell((await api("POST", `/v1/volumes/${name}/add-brick`, bricksIn(fields))).warning); // its note asks for a rebalance
	await change("POST", name, "/rebalance", {what: "start"}).catch(after("The bricks were added, but not filled"));
}

const change = (method, volume, path, body) => request(method, `/v1/volumes/${volume}${path}`, body);

// request asks for a change, and shows the result.
async function request(method, path, body) {
	const {warning, warnings, note, notes} = await api(method, path, body) ?? {};
	await look(true);
	tell([warning, warnings, note, notes].flat().filter(Boolean).join("\n"));
}

const setOptions = (fields, options) => change("PATCH", fields.volume.value, "/options",
	{options: Object.entries(options).map(([key, value]) => ({key, value}))});

const losesChecksums = "All checksums will be discarded.";

// setOption asks first about what a reset cannot take back. A key may lack its prefix.
function setOption(fields) {
	const key = fields.key.value.trim(), value = fields.setting.value, is = name => key.replace("features.", "") === name;
	if (is("bitrot") && !isOn(value)) warn(fields, losesChecksums);
	if (is("retention-mode") && /enterprise/i.test(value)) {
		warn(fields, "Nobody will be able to shorten a retention, or delete the volume during one. Nothing undoes that.");
	}
	if (key.startsWith("user.lose-")) warn(fields, "This allows the pool to give up data for good.");
	return setOptions(fields, {[key]: value});
}

// addSchedule does not replace a schedule, as the API would: if that one keeps more snapshots, they would be deleted.
async function addSchedule(fields) {
	const volume = fields.volume.value, name = fields.schedule.value;
	if ((await api("GET", `/v1/volumes/${volume}/schedules`)).some(s => s.name === name)) {
		throw new Error(`Schedule ${name} exists. Choose another name, or delete that schedule first.`);
	}
	await change("PUT", volume, "/schedules/" + encodeURIComponent(name),
		{when: fields.when.value, keep: Number(fields.keep.value)});
}

// page is what the other modules need for their actions.
const page = {state, api, look, request, change};

// What the buttons of the views do, by their data-action. Each gets the button's value.
const actions = {
	...brickActions(page),
	...clientActions(page),
	...geoActions(page),
	...nodeActions(page),
	...quotaActions(page),
	...remedyActions(page),
	...s3Actions(page),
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
		const fields = open($("#grow")), {size = 0, total} = volumeCalled(name);
		fields.volume.value = name;
		fields.size.min = inGiB(size);
		fields.size.value = Number((2 * (size || total) / GiB).toPrecision(2));
		fields.choice.disabled = size > 0;
		fields.by.value = size > 0 ? "size" : "bricks";
		fields.choice.onchange = () => askForSize(fields, fields.by.value === "size");
		fields.choice.onchange();
	},
	start: name => change("POST", name, "/start"),
	stop: name => ask(`Stop ${name}?`, "Its files will be inaccessible on every mount until it is started again.",
		() => change("POST", name, "/stop")),
	delete: name => ask(`Delete ${name}?`,
		volumeCalled(name).size && !volumeCalled(name).named ? "All its files will be destroyed." :
			"Its bricks will keep their files.", async () => {
			await change("DELETE", name, "");
			return "volumes";
		}, {name}),
	async option(value) {
		const [name, key] = volumeAndKey(value), all = await api("GET", `/v1/volumes/${name}/options`);
		if ($("dialog[open]")) return; // the user has gone on to something else
		const fields = open($("#option")), present = () => all.find(o => o.key === fields.key.value)?.value ?? "";
		$("#keys").replaceChildren(...all.filter(o => !o.noEffect).map(o => new Option(o.key)));
		fields.volume.value = name;
		fields.key.value = key;
		fields.setting.value = fields.setting.placeholder = present();
		fields.key.oninput = () => fields.setting.placeholder = present();
	},
	reset(value) {
		const [name, key] = volumeAndKey(value);
		const turnsOff = key === "features.bitrot" && state.health.level < 2;
		ask(`Reset ${key}?`, "It will go back to its default" + (turnsOff ? ", which is off. " + losesChecksums : "."),
			() => change("DELETE", name, "/options/" + encodeURIComponent(key)));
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
			() => request("POST", `/v1/snapshots/${name}/restore`), {name: volume});
	},
	deleteSchedule(value) {
		const [volume, name] = value.split(" ");
		ask(`Delete schedule ${name}?`, "Its snapshots will be kept.", () => change("DELETE", volume, "/schedules/" + name));
	},
	bitrot(value) {
		const [name, what] = value.split(" "), act = () => change("POST", name, "/bitrot", {what});
		return what === "disable" ? ask("Disable bit rot detection?", losesChecksums, act) : act();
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
onSubmit($("#snapshot form"), fields => request("POST", "/v1/snapshots",
	{volume: fields.volume.value, name: fields.snapshot.value, description: fields.description.value}));
onSubmit($("#snapshot-schedule form"), addSchedule);
onSubmit($("#clone form"), async fields => {
	await checkUnused(fields.volume.value);
	await request("POST", `/v1/snapshots/${fields.snapshot.value}/clone`, {name: fields.volume.value});
	return "volumes/" + fields.volume.value;
});
onSubmit($("#option form"), setOption);
onSubmit($("#schedule form"), fields => setOptions(fields,
	{"features.scrub-freq": fields.frequency.value, "features.scrub-throttle": fields.throttle.value}));
// The second half of a double click would hit whatever has taken the button's place, such as Disable after Enable.
document.addEventListener("click", event => {
	if (event.detail < 2 || !event.target.closest("button")) return;
	event.preventDefault();
	event.stopPropagation();
}, {capture: true});
const pressed = new Set(); // the buttons whose requests are running; drawing the page enables them again
document.addEventListener("click", async ({target}) => {
	const {action} = target.dataset, id = `${action} ${target.value}`;
	if (!action || pressed.has(id)) return;
	const title = [target.closest("section")?.querySelector("h2"), target].filter(Boolean).map(e => e.textContent);
	try {
		const outcome = actions[action](target.value, target);
		if (!outcome) return;
		pressed.add(id);
		target.disabled = true;
		await outcome;
	} catch (error) {
		if (state.login) refused(title.join(": "), error);
	}
	pressed.delete(id);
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
