/**
 * Measures whether a user can find hidden faults through the web UI alone. Simulated banks run in real time, each with
 * its own node. A fixed sequence of clicks then visits each bank's pages and records the causes that they report.
 * Only afterward are those causes compared with the injected faults.
 *
 *   node bench/hidden-faults/detect-in-ui.ts                       102 faults; takes an hour on an idle machine
 *   node bench/hidden-faults/detect-in-ui.ts --banks 1 --live 1    3 faults in 2 minutes, with backfilled history
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { minuteMs } from '../../src/common/units.ts';
import { roundMinutes } from '../../test/service/changes/bank-round.ts';
import type { HiddenFault } from '../../test/service/changes/hidden-faults.ts';
import { TestBrowser } from '../../test/support/browser.ts';
import { parsePositiveInteger, logProgress } from '../harness/command-line.ts';
import { median } from '../harness/statistics.ts';
import { type Cause, UiInvestigation } from './ui-investigation.ts';
import { Bank } from './bank.ts';
import { type BankNode, startRealNode } from './bank-node.ts';
import { SimulatedUser } from './simulated-user.ts';

const { values } = parseArgs({
  options: {
    banks: { type: 'string', default: '34' },
    /** Age of each bank when it is investigated. */
    minutes: { type: 'string', default: String(roundMinutes) },
    /** How many of those minutes run in real time. The rest are backfilled. */
    live: { type: 'string' },
    seed: { type: 'string', default: '1' },
  },
});
const bankCount = parsePositiveInteger(values, 'banks');
const minutes = parsePositiveInteger(values, 'minutes');
const liveMinutes = parsePositiveInteger({ live: values.live ?? values.minutes }, 'live');
const firstSeed = parsePositiveInteger(values, 'seed');
const directory = mkdtempSync(join(tmpdir(), 'quorate-hidden-faults-'));

interface FaultOutcome {
  readonly fault: HiddenFault;
  /** Null if no page reported the cause. */
  readonly cause: Cause | null;
}

async function investigateBank(browser: TestBrowser, { name, faults }: Bank, url: string): Promise<FaultOutcome[]> {
  const user = await SimulatedUser.open(browser, `${url}/ui/`);
  const investigation = new UiInvestigation(user);
  await investigation
    .run()
    .catch((error: unknown) => logProgress(`bank ${name}: the investigation ended early: ${String(error)}`));
  await user.page.close();
  const isExplainedBy = ({ names }: HiddenFault, cause: Cause): boolean =>
    names.every((part) => cause.names.includes(part));
  const outcomes = faults.map((fault) => ({
    fault,
    cause: investigation.causes.find((cause) => isExplainedBy(fault, cause)) ?? null,
  }));
  console.log(`bank ${name}: ${user.clickCount} clicks in ${user.elapsedSeconds.toFixed(0)} s`);
  for (const { action, headline } of user.steps) console.log(`    ${action}: ${headline}`);
  for (const cause of investigation.causes) {
    const [fault] = faults.filter((candidate) => isExplainedBy(candidate, cause));
    const effort = `after ${cause.clicks} clicks and ${cause.seconds.toFixed(0)} s`;
    console.log(`  ${fault?.name ?? 'WRONG'}: ${cause.names.join(', ')}, ${effort}`);
  }
  for (const { fault, cause } of outcomes)
    if (cause === null) console.log(`  NOT FOUND, ${fault.name}: no page named ${fault.names.join(' and ')}`);
  return outcomes;
}

function formatReport(allOutcomes: readonly FaultOutcome[]): string {
  const formatLine = (name: string, outcomes: readonly FaultOutcome[]): string => {
    const causes = outcomes.flatMap(({ cause }) => (cause === null ? [] : [cause]));
    if (causes.length === 0) return `${name}: none of ${outcomes.length}`;
    const clicks = median(causes.map((cause) => cause.clicks));
    const seconds = median(causes.map((cause) => cause.seconds));
    return `${name}: ${causes.length} of ${outcomes.length}, median ${clicks} clicks and ${seconds.toFixed(0)} s`;
  };
  const outcomesByFault = Map.groupBy(allOutcomes, ({ fault }) => fault.name);
  return [
    ...[...outcomesByFault].map(([name, outcomes]) => formatLine(name, outcomes)),
    formatLine('found', allOutcomes),
  ].join('\n');
}

// Each cluster registers an exit listener.
process.setMaxListeners(bankCount + 10);
const runningBanks: { bank: Bank; node: BankNode; url: string; work: Promise<void> }[] = [];
let isDone = false;
const browser = await TestBrowser.start();
try {
  for (let index = 0; index < bankCount; index += 1) {
    const node = await startRealNode(join(directory, `bank-${index}`));
    const bank = new Bank(node, { seed: firstSeed + index, hasFaults: true, backfillMinutes: minutes - liveMinutes });
    runningBanks.push({ bank, node, url: node.url, work: bank.run(() => isDone) });
  }
  logProgress(`${bankCount} banks are running`);
  const outcomes: FaultOutcome[] = [];
  for (const { bank, url } of runningBanks) {
    await delay(Math.max(0, (minutes - bank.minute) * minuteMs));
    outcomes.push(...(await investigateBank(browser, bank, url)));
  }
  console.log(formatReport(outcomes));
} finally {
  isDone = true;
  await browser.close();
  await Promise.all(runningBanks.map(async ({ node, work }) => work.then(node.stop)));
  rmSync(directory, { recursive: true });
}
