// What the page does: logging in, asking the node again and again, and the two forms. views.js says how it looks.

import {update} from "./dom.js";
import {header, main, title} from "./views.js";

const $ = selector => document.querySelector(selector);
const GiB = 2 ** 30;
const pause = 2000; // milliseconds between two looks

// All that the views show. trouble says why health is old; opened are the long lists that are shown in full.
const state = {login: null, health: null, trouble: "", filter: "", opened: new Set()};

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
	if (!response.ok) throw new Error(answer.message);
	return answer;
}

function draw() {
	$("#login").hidden = Boolean(state.login);
	$("#pool").hidden = !state.login;
	document.title = title(state);
	if (!state.login) return $("main").replaceChildren();
	const place = location.hash.slice(1).split("/");
	update($("header"), header(state, place));
	update($("main"), main(state, place));
}

async function look(fresh = false) {
	try {
		const health = await api("GET", "/v1/health?fresh=" + fresh);
		health.nodes.sort((a, b) => a.hostname.localeCompare(b.hostname, "en", {numeric: true}));
		if (state.login) Object.assign(state, {health, trouble: ""});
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
	Object.assign(state, {login: null, health: null});
	document.querySelectorAll("dialog").forEach(dialog => dialog.close());
	$("#login .error").textContent = why;
	draw();
}

// onSubmit runs act for a form, once at a time, and shows its error there.
function onSubmit(form, act) {
	form.elements.cancel?.addEventListener("click", () => form.closest("dialog").close());
	form.addEventListener("submit", async event => {
		event.preventDefault();
		const button = form.querySelector(".primary"), message = form.querySelector(".error");
		button.disabled = true;
		message.textContent = "";
		try {
			await act(form.elements);
			form.closest("dialog")?.close();
		} catch (error) {
			message.textContent = error.message;
		}
		button.disabled = false;
	});
}

// open shows an empty form, and returns its fields.
function open(dialog) {
	const form = dialog.querySelector("form");
	form.reset();
	form.querySelector(".error").textContent = "";
	dialog.showModal();
	return form.elements;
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
		await api("POST", volume + "/expand", sizeIn(fields));
	} else {
		await api("POST", volume + "/add-brick", bricksIn(fields));
		if (fields.rebalance.checked) await api("POST", volume + "/rebalance", {what: "start"});
	}
	await look(true);
}

// What the buttons of the views do, by their data-action. Each gets the button's value.
const actions = {
	logout: () => logOut(""),
	more(list) {
		state.opened.add(list);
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
		const fields = open($("#grow")), size = state.health.volumes.find(v => v.name === name).size ?? 0;
		fields.volume.value = name;
		fields.size.min = size / GiB;
		fields.size.value = 2 * size / GiB;
		askForSize(fields, size > 0);
	},
};

onSubmit($("#login"), fields => logIn(fields.token.value.trim()));
onSubmit($("#create form"), create);
onSubmit($("#grow form"), grow);
$("#pool").addEventListener("click", ({target}) => actions[target.dataset.action]?.(target.value, target));
$("#pool").addEventListener("input", ({target}) => {
	state.filter = target.value.toLowerCase();
	draw();
});
addEventListener("hashchange", () => {
	Object.assign(state, {filter: "", opened: new Set()});
	$("main").replaceChildren();
	draw();
	scrollTo(0, 0);
});

if (sessionStorage.token) await logIn(sessionStorage.token).catch(error => logOut(error.message));
draw();
for (;;) {
	await new Promise(wake => setTimeout(wake, document.hidden ? 5 * pause : pause));
	if (state.login) await look();
}
