// The list above the page, for requests that have no dialog to show their outcome. A refusal stays until it is
// dismissed. It is no dialog itself, since a key that is meant for a form could then dismiss it unread.

import {$, h} from "./dom.js";

// follow lists a request while it runs, and afterwards if it has failed.
export async function follow(title, outcome) {
	const row = h("div.request.notice", h("p", h("strong", title), "In progress…"));
	$("#requests").append(row);
	try {
		await outcome;
	} catch (error) {
		if (row.isConnected) refused(title, error); // otherwise someone has logged in since
	}
	row.remove();
}

export function refused(title, error) {
	const dismiss = h("button.small", {type: "button"}, "Dismiss");
	const row = h("div.request.critical", {role: "alert"}, h("p", h("strong", title), error.message), dismiss);
	dismiss.onclick = () => row.remove();
	$("#requests").append(row);
}

// after is the handler for the error of a later step. It adds what has been done.
export const after = done => error => {
	throw new Error(`${done}: ${error.message}`);
};
