/**
 * What an archive at work takes from exports, lookups and heartbeats. A linearizable lookup waits for a round of heartbeats, and the event
 * loop of the leader sends them. A cluster with an archive and one without get the same load in two ways:
 *
 * - By turns. The ratio includes the CPU time that the writer takes from a small machine.
 * - At the same time, half of the load each. Both share the machine with the writer, so the ratio shows what the nodes themselves pay.
 */
import { join } from 'node:path';
import type { ArchiveStatus } from '../../src/archive/archive-status.ts';
import { eventually } from '../../test/support/quorate-client.ts';
import { logProgress } from '../harness/command-line.ts';
import type { QuorateUnderTest } from '../harness/system-under-test.ts';
import { formatComparison, type Phase, type RunOptions, runPhase } from '../harness/phases.ts';
import type { Testbed } from '../harness/testbed.ts';
import { formatTable } from '../harness/table.ts';
import { type LoadShape, openLoop, spansPerBatch } from '../load/load-messages.ts';

/** Phases, round by round. */
interface Compared {
  readonly without: Phase[];
  readonly beside: Phase[];
}

export interface BesideArchiveResult {
  readonly byTurns: Compared;
  readonly together: Compared;
  /** Spans that got into the archive during its phases. */
  readonly archived: number;
}

/** Some 14,000 spans a second: the writer works for about half of the time. */
const whole = 4e6;
const loadOf = (bytesPerSecond: number): LoadShape => ({
  ...openLoop(bytesPerSecond),
  lookupsInFlight: 3,
  lookupPauseMs: 20,
});
const fileEvery = '5s';
const warmUpSeconds = 5;

export async function measureBesideArchive(
  stage: Testbed,
  { rounds, seconds }: RunOptions,
): Promise<BesideArchiveResult> {
  logProgress('starting a cluster with an archive, and one without');
  const flags = { QUORATE_ARCHIVE: join(stage.directory, 'files'), QUORATE_ARCHIVE_EVERY: fileEvery };
  const plain = await stage.startQuorate({}, { name: 'plain' });
  const archiving = await stage.startQuorate(flags, { name: 'archiving' });
  for (const one of [plain, archiving]) {
    await one.setBatchSize(spansPerBatch);
    await one.load({ seconds: warmUpSeconds, ...loadOf(whole) });
  }
  const measure = (name: string, round: number, contender: QuorateUnderTest, bytes: number): Promise<Phase> =>
    runPhase({ name, round }, contender, { seconds, ...loadOf(bytes) });
  // Otherwise the writer would slow down the other cluster, too.
  const caughtUp = (): Promise<boolean> =>
    eventually('the archive has all spans', async () => (await spansIn(archiving)) >= archiving.acked.spans, {
      timeoutMs: 120_000,
    });
  const byTurns: Compared = { without: [], beside: [] };
  const together: Compared = { without: [], beside: [] };
  let archived = 0;
  for (let round = 1; round <= rounds; round += 1) {
    await caughtUp();
    byTurns.without.push(await measure('without an archive', round, plain, whole));
    const before = await spansIn(archiving);
    byTurns.beside.push(await measure('with an archive at work', round, archiving, whole));
    const [without, beside] = await Promise.all([
      measure('half of the load without an archive', round, plain, whole / 2),
      measure('and half of it with one', round, archiving, whole / 2),
    ]);
    together.without.push(without);
    together.beside.push(beside);
    archived += (await spansIn(archiving)) - before;
  }
  await caughtUp();
  await Promise.all([plain.cluster.stop(), archiving.cluster.stop()]);
  return { byTurns, together, archived };
}

async function spansIn({ cluster }: QuorateUnderTest): Promise<number> {
  const answer = await fetch(`${cluster.nodes[0]?.http}/api/v1/cluster`);
  return ((await answer.json()) as { readonly archive: ArchiveStatus | null }).archive?.spans ?? 0;
}

export function renderBesideArchive({ byTurns, together, archived }: BesideArchiveResult): string[] {
  const all = [byTurns, together].flatMap(({ without, beside }) => [...without, ...beside]);
  const sum = (pick: (phase: Phase) => number, of = all): number => of.reduce((total, one) => total + pick(one), 0);
  const sent = sum(({ load }) => load.spansAcked, [...byTurns.beside, ...together.beside]);
  return [
    `Beside an archive at work, with a file every ${fileEvery}, ms:`,
    ...tableOf('by turns', byTurns),
    ...tableOf('at the same time', together),
    `${archived.toLocaleString('en')} of ${sent.toLocaleString('en')} spans were archived meanwhile. ` +
      `${sum(({ elections }) => elections)} elections, ${sum(({ load }) => load.lookupsWrong)} wrong lookups.`,
  ];
}

function tableOf(name: string, { without, beside }: Compared): string[] {
  const kinds: readonly (readonly [string, (phase: Phase) => number])[] = [
    ['lookup p50', ({ load }) => load.lookup.p50],
    ['lookup p99', ({ load }) => load.lookup.p99],
    ['export p50', ({ load }) => load.ack.p50],
    ['export p99', ({ load }) => load.ack.p99],
    ["leader's loop delay p99", ({ leaderLoopDelayP99Ms }) => leaderLoopDelayP99Ms],
  ];
  const rows = kinds.map(([what, pick]) => [what, ...formatComparison(without, beside, pick)]);
  return formatTable([name, 'without', 'with', 'ratio'], rows);
}
