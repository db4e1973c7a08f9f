// Doctor's findings, with a button for each remedy that has an action (mgmt.Action).

import {ask, tell} from "./dialogs.js";
import {h} from "./dom.js";
import {card, command, limited, pill, tool, volumeAndKey} from "./parts.js";

// buttons has, for each kind of action, the button's data-action, value and label. A label ends in an ellipsis if the
// button opens a dialog.
const buttons = {
	"heal": a => ["heal", a.volume, "Heal now"],
	"enable-healing": a => ["enableOption", `${a.volume} ${a.subject}`, "Enable self-heal"],
	"enable-checksums": a => ["bitrot", `${a.volume} enable`, "Enable checksums"],
	"recount-quotas": a => ["recountQuotas", a.volume, "Count again"],
	"resume-job": a => ["job", `${a.volume} ${a.subject} resume`, "Resume"],
	"start-session": a => ["session", `${a.volume} ${a.subject} start`, "Start"],
	"end-maintenance": a => ["endMaintenance", a.subject, "End maintenance"],
	"test-webhook": a => ["testWebhook", a.subject, "Test"],

	"start-bricks": a => ["startBricks", a.volume, "Start bricks…"],
	"replace-brick": a => ["replaceBrick", `${a.volume} ${a.subject}`, "Replace brick…"],
	"reset-brick": a => ["resetBrick", `${a.volume} ${a.subject}`, "Rebuild brick…"],
	"drain-device": a => ["drainDevice", a.subject, "Drain device…"],
	"remove-device": a => ["removeDevice", a.subject, "Remove device…"],
	"grow-volume": a => ["grow", a.volume, "Grow…"],
	"set-quota": a => ["limit", a.volume, "Set limit…"],
	"reset-option": a => ["reset", `${a.volume} ${a.subject}`, "Reset option…"],
	"delete-snapshot": a => ["deleteSnapshot", a.subject, "Delete snapshot…"],
};

export function findings(state, list) {
	const remedy = ({when, command: text, action}) => h("div.remedy", h("span.dim", when),
		h("div", command(text), action && tool(state, ...buttons[action.kind](action))));
	const finding = f => h("article.finding." + f.severity,
		h("p", pill([f.severity, f.severity]), " ", f.problem), f.remedies.map(remedy));
	return h("div", list.length > 0 &&
		card("What needs attention", false, limited(state, "findings", list, 4, shown => shown.map(finding))));
}

// remedyActions returns the actions that only a finding offers.
export const remedyActions = ({request, change}) => ({
	startBricks: volume => ask(`Force the bricks of ${volume} to start?`, "Make sure that their disks are mounted.",
		() => change("POST", volume, "/start", {force: true})),
	heal: volume => change("POST", volume, "/heal", {what: "index"}),
	recountQuotas: volume => change("POST", volume, "/quota", {op: "recount"}),
	enableOption(value) {
		const [volume, key] = volumeAndKey(value);
		return change("PATCH", volume, "/options", {options: [{key, value: "on"}]});
	},
	async testWebhook(name) {
		await request("POST", `/v1/webhooks/${encodeURIComponent(name)}/test`);
		tell(`Webhook ${name} has accepted a test event.`);
	},
});
