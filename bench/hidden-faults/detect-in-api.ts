/**
 * Measures whether, and how soon, change detection reports hidden faults. Simulated banks run in real time, each with a
 * single-node cluster, and develop small faults partway through. The changes shown on the home page are polled once a
 * minute. Some banks have no faults, to measure false positives.
 *
 *   node bench/hidden-faults/detect-in-api.ts --banks 34 --healthy 4 --minutes 45 --seed 1
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { formatChange } from '../../src/common/format-change.ts';
import type { DetectedChange, ChangesResponse } from '../../src/common/api-types.ts';
import { minuteMs, nsPerMs } from '../../src/common/units.ts';
import { roundMinutes } from '../../test/service/changes/bank-round.ts';
import { type HiddenFault, isStartNear, type ReportedChange } from '../../test/service/changes/hidden-faults.ts';
import { parsePositiveInteger, logProgress } from '../harness/command-line.ts';
import { readCpuUs, readMemoryMiB } from '../harness/measure.ts';
import { summarizeRounds } from '../harness/statistics.ts';
import { LiveBank, runPeriodically } from './live-bank.ts';

const { values } = parseArgs({
  options: {
    banks: { type: 'string', default: '34' },
    healthy: { type: 'string', default: '4' },
    minutes: { type: 'string', default: String(roundMinutes) },
    seed: { type: 'string', default: '1' },
  },
});
const minutes = parsePositiveInteger(values, 'minutes');
const firstSeed = parsePositiveInteger(values, 'seed');
const healthyBankCount = parsePositiveInteger(values, 'healthy');
const bankCount = parsePositiveInteger(values, 'banks') + healthyBankCount;
const directory = mkdtempSync(join(tmpdir(), 'quorate-hunt-'));

class BankMonitor {
  readonly bank: LiveBank;
  /** Minutes from the start of each fault until it was first reported. */
  readonly detectionDelays = new Map<HiddenFault, number>();
  readonly falsePositives = new Set<string>();
  /** The changes returned by the latest poll. */
  latestChanges: readonly DetectedChange[] = [];
  reportedFaults: readonly HiddenFault[] = [];

  constructor(bank: LiveBank) {
    this.bank = bank;
  }

  /** Fetches the changes that the home page shows. */
  async poll(): Promise<void> {
    const { name, url, faults, minute } = this.bank;
    const response = await fetch(`${url}/api/v1/changes`);
    if (!response.ok) throw new Error(`what changed got ${response.status}: ${await response.text()}`);
    const { changes } = (await response.json()) as ChangesResponse;
    this.latestChanges = changes;
    const reports = changes.map((change) => ({ change, line: this.#toReportedChange(change) }));
    this.reportedFaults = faults.filter((fault) => reports.some(({ line }) => fault.isDetectedBy(line)));
    for (const fault of this.reportedFaults)
      if (!this.detectionDelays.has(fault)) {
        this.detectionDelays.set(fault, minute - fault.minute);
        logProgress(`bank ${name}, ${fault.name}, after ${(minute - fault.minute).toFixed(1)} min`);
      }
    for (const { change, line } of reports) {
      // A change that starts together with a fault is another symptom of that fault, not a false positive.
      if (faults.some((fault) => isStartNear(line, fault.minute))) continue;
      const key = [change.kind, change.service, change.operation, change.to, change.attribute?.value].join(' ');
      if (!this.falsePositives.has(key))
        logProgress(`bank ${name}, FALSE since minute ${line.startMinute}: ${formatChange(change)}`);
      this.falsePositives.add(key);
    }
  }

  #toReportedChange({ kind, service, to, attribute, time, sinceMs }: DetectedChange): ReportedChange {
    const { bank } = this;
    return {
      kind,
      service,
      callee: to?.replace('.bank.svc', '') ?? null,
      value: attribute?.value ?? null,
      startMinute: bank.toScenarioMinute(Number(BigInt(time.from) / nsPerMs)),
      startRange: [bank.toScenarioMinute(sinceMs[0]), bank.toScenarioMinute(sinceMs[1])],
    };
  }
}

function formatReport(monitors: readonly BankMonitor[]): string {
  const faults = monitors.flatMap((monitor) =>
    monitor.bank.faults.filter(({ minute }) => minute < monitor.bank.minute),
  );
  const detectionDelays = monitors.flatMap((monitor) => [...monitor.detectionDelays]);
  const lines = ['slow', 'broken', 'storm'].map((name) => {
    const delays = detectionDelays.filter(([fault]) => fault.name === name).map(([, minutesAfter]) => minutesAfter);
    const total = faults.filter((fault) => fault.name === name).length;
    return `${name}: ${delays.length} of ${total}${delays.length === 0 ? '' : `, half within ${summarizeRounds(delays).median.toFixed(1)} min`}`;
  });
  const reportedFaultCount = monitors.flatMap((monitor) => monitor.reportedFaults).length;
  const falsePositiveCounts = monitors.map((monitor) => monitor.falsePositives.size);
  const healthyFalsePositives = monitors
    .filter((monitor) => monitor.bank.faults.length === 0)
    .reduce((sum, monitor) => sum + monitor.falsePositives.size, 0);
  return `told ${detectionDelays.length} of ${faults.length} faults, ${reportedFaultCount} stand there now; ${lines.join('; ')}; false lines: ${falsePositiveCounts.reduce((sum, count) => sum + count, 0)}, ${healthyFalsePositives} of them in ${healthyBankCount} banks without faults`;
}

// Each cluster registers an exit listener.
process.setMaxListeners(bankCount + 10);
const monitors: BankMonitor[] = [];
const endMs = Date.now() + minutes * minuteMs;
const isDone = (): boolean => Date.now() >= endMs;
const tasks: Promise<void>[] = [];
try {
  for (let index = 0; index < bankCount; index += 1) {
    const bank = await LiveBank.start({
      seed: firstSeed + index,
      hasFaults: index >= healthyBankCount,
      directory: join(directory, `bank-${index}`),
    });
    const bankMonitor = new BankMonitor(bank);
    monitors.push(bankMonitor);
    tasks.push(
      bank.run(isDone),
      runPeriodically(minuteMs, isDone, () => bankMonitor.poll()),
    );
  }
  logProgress(`${bankCount} banks run`);
  tasks.push(
    runPeriodically(5 * minuteMs, isDone, async () => {
      const pids = monitors.map(({ bank }) => bank.cluster.nodes[0]?.process?.pid ?? 0);
      const cpuSeconds = pids.reduce((sum, pid) => sum + readCpuUs(pid), 0) / 1e6;
      const memoryMiB = Math.max(...pids.map(readMemoryMiB));
      logProgress(
        `minute ${(monitors[0]?.bank.minute ?? 0).toFixed(0)}: ${formatReport(monitors)}; ${cpuSeconds.toFixed(0)} s of CPU time, a node has up to ${memoryMiB.toFixed(0)} MiB`,
      );
    }),
  );
  await Promise.all(tasks);
  for (const { bank, detectionDelays, latestChanges } of monitors) {
    const missedFaultNames = bank.faults.filter((fault) => !detectionDelays.has(fault)).map(({ name }) => name);
    console.log(
      `bank ${bank.name}${missedFaultNames.length === 0 ? '' : `, never told: ${missedFaultNames.join(', ')}`}`,
    );
    for (const change of latestChanges) console.log(`  ${formatChange(change)}`);
  }
  console.log(formatReport(monitors));
} finally {
  await Promise.all(monitors.map(({ bank }) => bank.cluster.stop()));
  rmSync(directory, { recursive: true });
}
