/**
 * The hunt for hidden faults, as it would be for people: banks run live, each with a cluster of one node, and have small faults from some
 * minute on. Who looks at the first page once a minute, what does it say, and when? Some banks have no faults, for the false lines.
 *
 *   node bench/hidden-faults/hunt.ts --banks 34 --healthy 4 --minutes 45 --seed 1
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { changeText } from '../../src/common/change-text.ts';
import type { Change, ChangesAnswer } from '../../src/common/http-answers.ts';
import { minuteMs, nsPerMs } from '../../src/common/units.ts';
import { roundMinutes } from '../../test/service/changes/bank-round.ts';
import { type HiddenFault, isNear, type ToldLine } from '../../test/service/changes/hidden-faults.ts';
import { natural, say } from '../harness/command-line.ts';
import { cpuUs, memoryMiB } from '../harness/measure.ts';
import { spread } from '../harness/statistics.ts';
import { LiveBank, repeat } from './live-bank.ts';

const { values } = parseArgs({
  options: {
    banks: { type: 'string', default: '34' },
    healthy: { type: 'string', default: '4' },
    minutes: { type: 'string', default: String(roundMinutes) },
    seed: { type: 'string', default: '1' },
  },
});
const minutes = natural(values, 'minutes');
const firstSeed = natural(values, 'seed');
const healthy = natural(values, 'healthy');
const banks = natural(values, 'banks') + healthy;
const directory = mkdtempSync(join(tmpdir(), 'quorate-hunt-'));

class HuntedBank {
  readonly bank: LiveBank;
  /** When the page first told a fault, in minutes after its begin. */
  readonly told = new Map<HiddenFault, number>();
  readonly falseLines = new Set<string>();
  /** What stood on the page when it was last looked at. */
  page: readonly Change[] = [];
  standing: readonly HiddenFault[] = [];

  constructor(bank: LiveBank) {
    this.bank = bank;
  }

  /** Looks at the first page. */
  async look(): Promise<void> {
    const { name, url, faults, minute } = this.bank;
    const answer = await fetch(`${url}/api/v1/changes`);
    if (!answer.ok) throw new Error(`what changed got ${answer.status}: ${await answer.text()}`);
    const { changes } = (await answer.json()) as ChangesAnswer;
    this.page = changes;
    const lines = changes.map((change) => ({ change, line: this.#lineOf(change) }));
    this.standing = faults.filter((fault) => lines.some(({ line }) => fault.isToldBy(line)));
    for (const fault of this.standing)
      if (!this.told.has(fault)) {
        this.told.set(fault, minute - fault.minute);
        say(`bank ${name}, ${fault.name}, after ${(minute - fault.minute).toFixed(1)} min`);
      }
    for (const { change, line } of lines) {
      // One that begins with a fault is another sight of it.
      if (faults.some((fault) => isNear(line, fault.minute))) continue;
      const key = [change.kind, change.service, change.operation, change.to, change.attribute?.value].join(' ');
      if (!this.falseLines.has(key)) say(`bank ${name}, FALSE since minute ${line.begin}: ${changeText(change)}`);
      this.falseLines.add(key);
    }
  }

  #lineOf({ kind, service, to, attribute, time, sinceMs }: Change): ToldLine {
    const { bank } = this;
    return {
      kind,
      service,
      callee: to?.replace('.bank.svc', '') ?? null,
      value: attribute?.value ?? null,
      begin: bank.minuteAt(Number(BigInt(time.from) / nsPerMs)),
      since: [bank.minuteAt(sinceMs[0]), bank.minuteAt(sinceMs[1])],
    };
  }
}

function report(hunted: readonly HuntedBank[]): string {
  const faults = hunted.flatMap(({ bank }) => bank.faults.filter(({ minute }) => minute < bank.minute));
  const told = hunted.flatMap((bank) => [...bank.told]);
  const lines = ['slow', 'broken', 'storm'].map((name) => {
    const after = told.filter(([fault]) => fault.name === name).map(([, minutesAfter]) => minutesAfter);
    const of = faults.filter((fault) => fault.name === name).length;
    return `${name}: ${after.length} of ${of}${after.length === 0 ? '' : `, half within ${spread(after).median.toFixed(1)} min`}`;
  });
  const standing = hunted.flatMap((bank) => bank.standing).length;
  const wrong = hunted.map((bank) => bank.falseLines.size);
  const inHealthy = hunted
    .filter(({ bank }) => bank.faults.length === 0)
    .reduce((sum, bank) => sum + bank.falseLines.size, 0);
  return `told ${told.length} of ${faults.length} faults, ${standing} stand there now; ${lines.join('; ')}; false lines: ${wrong.reduce((sum, count) => sum + count, 0)}, ${inHealthy} of them in ${healthy} banks without faults`;
}

// Each cluster waits for the end of this program.
process.setMaxListeners(banks + 10);
const hunted: HuntedBank[] = [];
const endMs = Date.now() + minutes * minuteMs;
const isOver = (): boolean => Date.now() >= endMs;
const work: Promise<void>[] = [];
try {
  for (let at = 0; at < banks; at += 1) {
    const bank = await LiveBank.start({
      seed: firstSeed + at,
      hasFaults: at >= healthy,
      directory: join(directory, `bank-${at}`),
    });
    const one = new HuntedBank(bank);
    hunted.push(one);
    work.push(
      bank.run(isOver),
      repeat(minuteMs, isOver, () => one.look()),
    );
  }
  say(`${banks} banks run`);
  work.push(
    repeat(5 * minuteMs, isOver, async () => {
      const pids = hunted.map(({ bank }) => bank.cluster.nodes[0]?.process?.pid ?? 0);
      const cpu = pids.reduce((sum, pid) => sum + cpuUs(pid), 0) / 1e6;
      const memory = Math.max(...pids.map(memoryMiB));
      say(
        `minute ${(hunted[0]?.bank.minute ?? 0).toFixed(0)}: ${report(hunted)}; ${cpu.toFixed(0)} s of CPU time, a node has up to ${memory.toFixed(0)} MiB`,
      );
    }),
  );
  await Promise.all(work);
  for (const { bank, told, page } of hunted) {
    const missed = bank.faults.filter((fault) => !told.has(fault)).map(({ name }) => name);
    console.log(`bank ${bank.name}${missed.length === 0 ? '' : `, never told: ${missed.join(', ')}`}`);
    for (const change of page) console.log(`  ${changeText(change)}`);
  }
  console.log(report(hunted));
} finally {
  await Promise.all(hunted.map(({ bank }) => bank.cluster.stop()));
  rmSync(directory, { recursive: true });
}
