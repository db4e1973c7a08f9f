// Opens and submits the forms of index.html.

import {$, h} from "./dom.js";
import {command} from "./parts.js";

// onSubmit runs act for a form, once at a time, and shows its error there.
export function onSubmit(form, act) {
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
export function open(dialog) {
	const form = dialog.querySelector("form");
	form.reset();
	form.querySelector(".error").textContent = "";
	dialog.showModal();
	return form.elements;
}

let confirmed; // what the open question does if the answer is yes

// ask asks before doing something that is hard to undo. If name is given, the user has to type it.
export function ask(question, consequence, act, name) {
	const fields = open($("#ask"));
	fields.question.value = question;
	fields.consequence.value = consequence;
	fields.typing.disabled = !name;
	confirmed = () => {
		if (name && fields.typed.value !== name) throw new Error(`Type ${name} to confirm.`);
		return act();
	};
}

// tell shows an error or a result until it is dismissed. copyable has commands and tokens by their labels.
export function tell(text, copyable = {}) {
	if (!text || $("#pool").hidden) return;
	const fields = open($("#notice"));
	fields.text.value = text.trim();
	fields.copyable.replaceChildren(...Object.entries(copyable).map(
		([label, value]) => h("div", h("span.dim", label), command(value))));
	fields.copyable.disabled = !fields.copyable.hasChildNodes();
}

onSubmit($("#ask form"), () => confirmed());
onSubmit($("#notice form"), () => {});
$("#notice").onclose = () => $("#notice fieldset").replaceChildren(); // no token stays behind for the next login
