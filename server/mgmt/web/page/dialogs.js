// Opens and submits the forms of index.html. A request cannot be taken back, so it outlives a dialog that is closed.

import {$, h} from "./dom.js";
import {command} from "./parts.js";
import {follow} from "./requests.js";

const slow = 2000; // milliseconds until a form says that it need not stay open

// For each form that is waiting for its request, the function that moves that to the list of requests.
const waiting = new Map();

// An Objection is shown with a box to tick, after which the form may be submitted again.
class Objection extends Error {}

// warn ends a form's action, unless the user has accepted this consequence.
export function warn(fields, consequence) {
	if (!fields.anyway?.checked || fields.anyway.value !== consequence) throw new Objection(consequence);
}

function showError(form, error) {
	form.querySelector(".objection")?.remove();
	const objects = error instanceof Objection, text = objects ? "" : error?.message ?? "";
	form.querySelector(".error").textContent =
		form.elements.force ? text.replace(/use 'force' at the end of the command/i, "tick Force") : text;
	if (!objects) return;
	form.querySelector(".error").before(h("fieldset.objection", h("p.verdict.warning", error.message), h("label.check",
		h("input", {name: "anyway", type: "checkbox", required: "", value: error.message}), " Do it anyway")));
}

function showWaiting(form, waits) {
	form.querySelector(".primary").disabled = waits;
	form.querySelector(".slow")?.remove();
	if (form.elements.cancel) form.elements.cancel.textContent = waits ? "Close" : "Cancel";
}

// copyOf returns the present state of a form's fields. It may be filled in anew while a request has steps left.
const copyOf = form => Object.fromEntries(
	[...form.elements].map(({name, value, checked, disabled}) => [name, {value, checked, disabled}]));

// onSubmit runs act for a form, and shows its error there. act may return the place on the page to go to.
export function onSubmit(form, act) {
	const dialog = form.closest("dialog");
	form.elements.cancel?.addEventListener("click", () => dialog.close());
	dialog?.addEventListener("close", () => dialog.open || waiting.get(form)?.()); // the event comes a little later
	form.addEventListener("input", ({target}) => target.name === "anyway" || form.querySelector(".objection")?.remove());
	form.addEventListener("submit", async event => {
		event.preventDefault();
		const fields = copyOf(form), title = form.querySelector("h1, h2").textContent.replace(/\?$/, "");
		const outcome = Promise.try(act, fields);
		const timer = dialog && setTimeout(() => form.querySelector("footer").before(
			h("p.slow.dim", "This takes a while. It goes on if you close this, and a refusal is still shown.")), slow);
		const stopWaiting = () => {
			clearTimeout(timer);
			waiting.delete(form);
			showWaiting(form, false);
		};
		const leave = () => {
			stopWaiting();
			follow(title, outcome);
		};
		waiting.set(form, leave);
		showWaiting(form, true);
		showError(form);
		const [{value: place, reason: error}] = await Promise.allSettled([outcome]);
		if (waiting.get(form) !== leave) return;
		if (dialog?.open === false) return leave();
		stopWaiting();
		if (error) return showError(form, error);
		dialog?.close();
		if (typeof place === "string") location.hash = place;
	});
}

// open shows an empty form, and returns its fields.
export function open(dialog) {
	const form = dialog.querySelector("form");
	waiting.get(form)?.();
	form.reset();
	showError(form);
	dialog.showModal();
	return form.elements;
}

let confirmed; // what the open question does if the answer is yes

// ask asks before doing something that is hard to undo. If name is given, the user has to type it. If force is, it is
// the label of a box, and act is told whether that is ticked.
export function ask(question, consequence, act, {name, force} = {}) {
	const fields = open($("#ask"));
	fields.question.value = question;
	fields.consequence.value = consequence;
	fields.typing.disabled = !name;
	fields.forcing.disabled = !force;
	fields.allows.value = force || "";
	confirmed = answer => {
		if (name && answer.typed.value !== name) throw new Error(`Type ${name} to confirm.`);
		return act(answer.force.checked);
	};
}

// tell shows a result until it is dismissed, below any that is still unread. copyable has commands and tokens by their
// labels.
export function tell(text, copyable = {}) {
	if (!text || $("#pool").hidden) return;
	if (!$("#notice").open) $("#notice fieldset").replaceChildren();
	$("#notice fieldset").append(h("p", h("output", text.trim())),
		...Object.entries(copyable).map(([label, value]) => h("div", h("span.dim", label), command(value))));
	$("#notice").showModal();
}

onSubmit($("#ask form"), fields => confirmed(fields));
// No token stays behind for the next login.
$("#notice").onclose = () => $("#notice").open || $("#notice fieldset").replaceChildren();
