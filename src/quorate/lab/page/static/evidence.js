// Who lies, and how do the others know? Each lie names its signs (lies.py). Each sign is a function that looks for it in a
// run, and returns when it was seen and a sentence, or nothing. So a lie is never shown with the evidence of another.
// A sign may miss something, so finding none proves nothing.

import { Alibi } from "./alibis.js";
import * as ofClients from "./evidence-client.js";
import * as ofPrimaries from "./evidence-primary.js";
import * as ofRecoveries from "./evidence-recovery.js";
import * as ofRefusals from "./evidence-refusals.js";
import * as ofViews from "./evidence-views.js";
import * as ofVoters from "./evidence-voter.js";
import { capital, nameOf } from "./words.js";

const SIGNS = { ...ofClients, ...ofPrimaries, ...ofRecoveries, ...ofRefusals, ...ofViews, ...ofVoters };
const SHOWN = 2;

// For each lie of each liar: the findings in the order of their times, and what became of the liar as the primary.
export function findEvidence(run, { lies, ordinary }) {
  return run.deeds
    .filter(({ what }) => what === "lie")
    .flatMap((deed) => {
      const { who, t: since } = deed;
      // The others know only of what arrives, which is `mine`. To say that it left something out takes all that it `sent`.
      const sent = run.messages.filter(({ from, t }) => from === who && t >= since && !(t >= deed.until));
      const mine = sent.filter(({ arrival }) => arrival !== null);
      const suspect = { run, who, since, sent, mine, ordinary, alibi: new Alibi(run, who) };
      const isInTime = (finding) => finding && !(finding.t > deed.until);
      // Columns of equal width distort time, so what is measured in them is no evidence.
      const isSound = (finding) => isInTime(finding) && !(run.header.isInPhases && finding.hasDuration);
      const sequels = [ofViews.relented(suspect), ofViews.replaced(suspect)].filter(isInTime).sort((a, b) => a.t - b.t);
      return deed.how.map((how) => {
        const lie = lies.get(how);
        const found = (lie?.signs ?? []).map((sign) => SIGNS[sign](suspect)).filter(isSound);
        const findings = found.slice(0, SHOWN).sort((a, b) => a.t - b.t);
        return { deed, how, lie, name: capital(nameOf(run, who)), findings, sequels };
      });
    });
}
