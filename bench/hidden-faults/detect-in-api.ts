/**
 * Measures whether, and how soon, change detection reports hidden faults, and whether every headline is true. Each
 * simulated bank has its own node and develops four small faults. Some banks have none. Exits with 1 if fewer than 90%
 * of the faults are found, or if any headline is false.
 *
 *   node bench/hidden-faults/detect-in-api.ts --feed live        polls once a minute, in simulated time
 *   node bench/hidden-faults/detect-in-api.ts --feed backfill    loads the history into real nodes, then sends nothing
 *   node bench/hidden-faults/detect-in-api.ts --feed live --clock real     all banks at once, for 45 minutes
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import type { DetectedChange } from '../../src/common/api-types.ts';
import { formatChange } from '../../src/common/format-change.ts';
import { minuteMs, nsPerMs } from '../../src/common/units.ts';
import { roundMinutes } from '../../test/service/changes/bank-round.ts';
import type { HiddenFault, ReportedChange } from '../../test/service/changes/hidden-faults.ts';
import { parsePositiveInteger } from '../harness/command-line.ts';
import { sumBy, median } from '../harness/statistics.ts';
import { Bank, exportIntervalMs } from './bank.ts';
import { type BankNode, startRealNode, startSimulatedNode } from './bank-node.ts';
import { HeadlineChecker } from './headline-checker.ts';

const { values } = parseArgs({
  options: {
    feed: { type: 'string', default: 'live' },
    clock: { type: 'string' },
    banks: { type: 'string', default: '25' },
    healthy: { type: 'string', default: '4' },
    minutes: { type: 'string', default: String(roundMinutes) },
    seed: { type: 'string', default: '1' },
  },
});
const { feed, clock = feed === 'live' ? 'simulated' : 'real' } = values;
if (!['live', 'backfill'].includes(feed) || !['simulated', 'real'].includes(clock))
  throw new Error('--feed must be live or backfill, and --clock must be simulated or real');
const minutes = parsePositiveInteger(values, 'minutes');
const firstSeed = parsePositiveInteger(values, 'seed');
const faultyBankCount = parsePositiveInteger(values, 'banks');
const bankCount = faultyBankCount + (values.healthy === '0' ? 0 : parsePositiveInteger(values, 'healthy'));
const directory = mkdtempSync(join(tmpdir(), 'quorate-hidden-faults-'));
const minFoundFraction = 0.9;

interface BankResult {
  readonly faults: readonly HiddenFault[];
  /** Minutes from the start of each fault until it was first reported. */
  readonly delays: Map<HiddenFault, number>;
  /** Each poll counts every headline that it returned. */
  headlineCount: number;
  falseHeadlineCount: number;
  unconfirmedCount: number;
}

class BankMonitor {
  readonly result: BankResult;
  readonly #node: BankNode;
  readonly #bank: Bank;
  readonly #checker = new HeadlineChecker();
  #latestChanges: readonly DetectedChange[] = [];

  constructor(node: BankNode, index: number) {
    this.#node = node;
    this.#bank = new Bank(node, {
      seed: firstSeed + index,
      hasFaults: index < faultyBankCount,
      hasQueryRegression: true,
      backfillMinutes: feed === 'backfill' ? minutes : 0,
      onStored: this.#checker.record,
    });
    const { faults } = this.#bank;
    this.result = { faults, delays: new Map(), headlineCount: 0, falseHeadlineCount: 0, unconfirmedCount: 0 };
  }

  async run(): Promise<void> {
    await (feed === 'live' ? this.#runLive() : this.#runBackfill());
    const missed = this.result.faults.filter((fault) => !this.result.delays.has(fault));
    console.log(`bank ${this.#bank.name}`);
    for (const change of this.#latestChanges) console.log(`  ${this.#describe(change)}`);
    for (const { name, names, minute } of missed)
      console.log(`  MISSED ${name}: ${names.join(', ')}, from minute ${minute}`);
  }

  async #runLive(): Promise<void> {
    const bank = this.#bank;
    for (let nextPollMinute = 1; nextPollMinute <= minutes; await this.#node.sleep(exportIntervalMs)) {
      await bank.sendUntil(bank.minute);
      if (bank.minute < nextPollMinute) continue;
      await this.#poll(bank.minute);
      nextPollMinute += 1;
    }
  }

  /** Also polls partway through, because headlines must be true while the history is incomplete. */
  async #runBackfill(): Promise<void> {
    for (const sentMinutes of [(2 * minutes) / 3, minutes]) {
      await this.#bank.sendUntil(sentMinutes);
      await this.#node.sleep(1_000);
      await this.#poll(sentMinutes);
    }
  }

  /** Checks every response until the node has caught up, because the home page shows them all. */
  async #poll(sentMinutes: number): Promise<void> {
    const { result } = this;
    for (let isReading = true; isReading;) {
      const response = await this.#node.readChanges();
      // `looked` is the time range that the node has analyzed.
      const { changes, looked, unconfirmed = 0 } = response;
      ({ isReading } = response);
      if (isReading) await this.#node.sleep(200);
      if (looked === null || JSON.stringify(changes) === JSON.stringify(this.#latestChanges)) continue;
      this.#latestChanges = changes;
      result.unconfirmedCount += unconfirmed;
      for (const change of changes)
        this.#check(change, Math.min(sentMinutes, this.#bank.toScenarioMinute(looked.toMs)));
    }
  }

  #check(change: DetectedChange, lastMinute: number): void {
    const { result } = this;
    const falseClaims = this.#checker.check(change, this.#bank, lastMinute);
    result.headlineCount += 1;
    if (falseClaims.length > 0) {
      result.falseHeadlineCount += 1;
      const context = `bank ${this.#bank.name}, minute ${lastMinute.toFixed(1)}`;
      console.log(`FALSE in ${context}: ${this.#describe(change)}: ${falseClaims.join('; ')}`);
      return;
    }
    for (const fault of result.faults)
      if (!result.delays.has(fault) && fault.isDetectedBy(this.#toReportedChange(change)))
        result.delays.set(fault, this.#bank.minute - fault.minute);
  }

  #toReportedChange({ kind, service, operation, to, attribute, time, sinceMs }: DetectedChange): ReportedChange {
    const { toScenarioMinute } = this.#bank;
    return {
      kind,
      service,
      operation,
      callee: to?.replace('.bank.svc', '') ?? null,
      value: attribute?.value ?? null,
      startMinute: toScenarioMinute(Number(BigInt(time.from) / nsPerMs)),
      startRange: [toScenarioMinute(sinceMs[0]), toScenarioMinute(sinceMs[1])],
    };
  }

  #describe(change: DetectedChange): string {
    const { startMinute, startRange } = this.#toReportedChange(change);
    const end = change.untilMs === null ? 'now' : this.#bank.toScenarioMinute(change.untilMs).toFixed(1);
    const range = startRange.map((minute) => minute.toFixed(1)).join(' to ');
    return `${formatChange(change)}, from ${startMinute.toFixed(1)} (${range}) until ${end}`;
  }
}

async function runBank(index: number): Promise<BankResult> {
  const data = join(directory, `bank-${index}`);
  const node = clock === 'real' ? await startRealNode(data) : await startSimulatedNode();
  try {
    // Real faults do not begin on a minute boundary.
    if (clock === 'simulated') await node.sleep(((firstSeed + index) * 37_000) % minuteMs);
    const monitor = new BankMonitor(node, index);
    await monitor.run();
    return monitor.result;
  } finally {
    await node.stop();
    rmSync(data, { recursive: true, force: true });
  }
}

/** Prints the totals, and returns whether they are acceptable. */
function report(results: readonly BankResult[]): boolean {
  const faults = results.flatMap((result) => result.faults);
  const delays = new Map(results.flatMap((result) => [...result.delays]));
  for (const [name, group] of Map.groupBy(faults, (fault) => fault.name)) {
    const found = group.flatMap((fault) => delays.get(fault) ?? []);
    const hasDelay = feed === 'live' && found.length > 0;
    const delay = hasDelay ? `, median delay ${median(found).toFixed(1)} min` : '';
    console.log(`${name}: ${found.length} of ${group.length}${delay}`);
  }
  const falseCount = sumBy(results, (result) => result.falseHeadlineCount);
  const headlineCount = sumBy(results, (result) => result.headlineCount);
  const unconfirmedCount = sumBy(results, (result) => result.unconfirmedCount);
  console.log(
    `${feed}, ${clock} clock: found ${delays.size} of ${faults.length} faults; ${falseCount} of ${headlineCount} headlines were false; ${unconfirmedCount} were withheld as unconfirmed`,
  );
  return falseCount === 0 && delays.size >= minFoundFraction * faults.length;
}

// Each cluster registers an exit listener.
process.setMaxListeners(bankCount + 10);
try {
  const indexes = Array.from({ length: bankCount }, (_, index) => index);
  const results: BankResult[] = [];
  if (feed === 'live' && clock === 'real') results.push(...(await Promise.all(indexes.map(runBank))));
  else for (const index of indexes) results.push(await runBank(index));
  process.exitCode = report(results) ? 0 : 1;
} finally {
  rmSync(directory, { recursive: true });
}
