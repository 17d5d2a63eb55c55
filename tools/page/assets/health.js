// The state of the cluster in one sentence. The leader computes the verdict; this only words it.

import { h } from "dom";
import { isCurrent, marksOf } from "record";
import { capital, counted, nodes } from "units";

const SIGNS = { good: "●", warn: "▲", bad: "■", soft: "○" };

function tolerance(spare) {
  if (spare === 0) return "No further node may fail.";
  return `${spare === 1 ? "One more node" : `Up to ${spare} nodes`} may fail.`;
}

function ofVerdict(leads, { health, members }) {
  const { writes, reads, reason, survives, copies, broken_links: broken, unverified } = health;
  if (!writes) return ["bad", reads ? "Not accepting writes." : "Unavailable.", `${capital(reason)}. ${leads}.`];
  const sentences = [
    `${leads}.`,
    tolerance(survives),
    ...broken.map(([from, to]) => `Messages from node ${from} do not reach node ${to}.`),
    copies === 1 && members.length > 1 && "New writes get only one copy.",
    members.some(({ change }) => change === "leaves") && "The voters are being changed.",
    unverified.length && `The links of ${nodes(unverified)} are assumed to work.`,
  ];
  return [survives && !broken.length ? "good" : "warn", "Available.", sentences.filter(Boolean).join(" ")];
}

function ofLeader([leader, ...others]) {
  const leads = `Node ${leader.name} leads in term ${leader.stand.term}`;
  if (others.length) {
    const old = nodes(others.map((node) => node.name));
    const claims = others.length > 1 ? "claim" : "claims";
    return ["warn", "Two leaders.", `${leads}. ${capital(old)} also ${claims} to lead, but can commit nothing.`];
  }
  const [term, first] = leader.stand.terms.at(-1) ?? [];
  if (term !== leader.stand.term || marksOf(leader.stand).committed < first) {
    return ["warn", "Elected.", `${leads}. It is available once its first entry is committed.`];
  }
  if (!isCurrent(leader) || !leader.frame.health) return ["good", "Available.", `${leads}.`];
  return ofVerdict(leads, leader.frame);
}

function verdict(view) {
  if (view.leaders.length) return ofLeader(view.leaders);
  const known = view.nodes.filter((node) => node.isKnown);
  if (!known.length) return ["soft", "Unknown.", "No node answers this page."];
  const term = Math.max(...known.map((node) => node.stand.term));
  const led = known.find(({ stand }) => stand.term === term && stand.leader);
  if (led) {
    const says = `Node ${led.name} follows node ${led.stand.leader} in term ${term}`;
    return ["soft", "Unknown.", `${says}, which does not answer this page.`];
  }
  const voters = view.members.filter((member) => member.voter);
  const able = known.filter((node) => !node.stand.forgetful && voters.some(({ name }) => name === node.name));
  const needed = Math.floor(voters.length / 2) + 1;
  if (able.length >= needed) return ["bad", "No leader.", "The nodes are trying to elect one."];
  const seen = `${able.length} of ${counted(voters.length, "voter")}`;
  return ["bad", "No leader.", `One needs ${needed} votes, and this page sees ${seen} that can give one.`];
}

export function health(view) {
  const [mood, word, rest] = verdict(view);
  return [h("b", { class: mood }, h("span", { "aria-hidden": true }, `${SIGNS[mood]} `), word), ` ${rest}`];
}
