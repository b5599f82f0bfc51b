/**
 * The hunt for hidden faults as somebody has it who has only the browser. Banks run live, as in bench/hidden-faults/hunt.ts. Then a routine of clicks
 * goes through the pages of each, and writes down the causes that they name. Only after that, they are compared with the truth.
 *
 *   node bench/hidden-faults/click-hunt.ts                            102 faults, in an hour of a quiet machine
 *   node bench/hidden-faults/click-hunt.ts --banks 1 --live 1         three faults, in two minutes: all but the last minute is sent at once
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
import { natural, say } from '../harness/command-line.ts';
import { spread } from '../harness/statistics.ts';
import { type Cause, Routine } from './click-routine.ts';
import { LiveBank } from './live-bank.ts';
import { Visitor } from './visitor.ts';

const { values } = parseArgs({
  options: {
    banks: { type: 'string', default: '34' },
    /** How old the banks are when somebody looks at them. */
    minutes: { type: 'string', default: String(roundMinutes) },
    live: { type: 'string' },
    seed: { type: 'string', default: '1' },
  },
});
const banks = natural(values, 'banks');
const minutes = natural(values, 'minutes');
const live = natural({ live: values.live ?? values.minutes }, 'live');
const firstSeed = natural(values, 'seed');
const directory = mkdtempSync(join(tmpdir(), 'quorate-click-hunt-'));

interface Hunted {
  readonly fault: HiddenFault;
  /** null: no page named it. */
  readonly cause: Cause | null;
}

async function hunt(browser: TestBrowser, { name, url, faults }: LiveBank): Promise<Hunted[]> {
  const visitor = await Visitor.open(browser, `${url}/ui/`);
  const routine = new Routine(visitor);
  await routine.follow().catch((error: unknown) => say(`bank ${name}: the routine ended early: ${String(error)}`));
  await visitor.page.close();
  const isNamedBy = ({ names }: HiddenFault, cause: Cause): boolean => names.every((one) => cause.names.includes(one));
  const hunted = faults.map((fault) => ({
    fault,
    cause: routine.causes.find((cause) => isNamedBy(fault, cause)) ?? null,
  }));
  console.log(`bank ${name}: ${visitor.clicks} clicks in ${visitor.seconds.toFixed(0)} s`);
  for (const { did, saw } of visitor.steps) console.log(`    ${did}: ${saw}`);
  for (const cause of routine.causes) {
    const [fault] = faults.filter((one) => isNamedBy(one, cause));
    const when = `after ${cause.clicks} clicks and ${cause.seconds.toFixed(0)} s`;
    console.log(`  ${fault?.name ?? 'WRONG'}: ${cause.names.join(', ')}, ${when}`);
  }
  for (const { fault, cause } of hunted)
    if (cause === null) console.log(`  NOT FOUND, ${fault.name}: no page named ${fault.names.join(' and ')}`);
  return hunted;
}

function report(all: readonly Hunted[]): string {
  const lineOf = (name: string, hunted: readonly Hunted[]): string => {
    const causes = hunted.flatMap(({ cause }) => (cause === null ? [] : [cause]));
    if (causes.length === 0) return `${name}: none of ${hunted.length}`;
    const [clicks, seconds] = [causes.map((one) => one.clicks), causes.map((one) => one.seconds)].map(spread);
    return `${name}: ${causes.length} of ${hunted.length}, half within ${clicks?.median} clicks and ${seconds?.median.toFixed(0)} s`;
  };
  const kinds = Map.groupBy(all, ({ fault }) => fault.name);
  return [...[...kinds].map(([name, hunted]) => lineOf(name, hunted)), lineOf('found', all)].join('\n');
}

// Each cluster waits for the end of this program.
process.setMaxListeners(banks + 10);
const running: { readonly bank: LiveBank; readonly work: Promise<void> }[] = [];
let isOver = false;
const browser = await TestBrowser.start();
try {
  for (let at = 0; at < banks; at += 1) {
    const options = { seed: firstSeed + at, directory: join(directory, `bank-${at}`), pastMinutes: minutes - live };
    const bank = await LiveBank.start(options);
    running.push({ bank, work: bank.run(() => isOver) });
  }
  say(`${banks} banks run`);
  const hunted: Hunted[] = [];
  for (const { bank } of running) {
    await delay(Math.max(0, (minutes - bank.minute) * minuteMs));
    hunted.push(...(await hunt(browser, bank)));
  }
  console.log(report(hunted));
} finally {
  isOver = true;
  await browser.close();
  await Promise.all(running.map(async ({ bank, work }) => work.then(() => bank.cluster.stop())));
  rmSync(directory, { recursive: true });
}
