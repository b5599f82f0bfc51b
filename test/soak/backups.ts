/** Takes incremental backups. Each series of them is verified, restored, compared with the oracle and then removed. */
import { rmSync } from 'node:fs';
import { toError } from '../../src/common/errors.ts';
import { restoredNodeId, retentionMs, retry, TransientError } from './deployment.ts';
import type { SoakRun } from './run.ts';
import { checkTrace } from './traffic.ts';
import { getRound, roundMs, type TraceRef } from './workload.ts';

const backupIntervalMs = 30_000;
const backupsPerSeries = 8;
const restoredSampleSize = 200;

interface ExpectedTrace {
  readonly trace: TraceRef;
  readonly isDeleted: boolean;
}

export async function backUpUntilEnd(run: SoakRun): Promise<void> {
  const directory = run.deployment.getPath('backup');
  for (let isRunning = true; isRunning;) {
    await backUp(run, directory);
    // The first backup starts at the oldest entry in the log, so the series covers every workload round (`roundMs` of
    // traffic) from now on.
    const firstRound = Math.ceil(run.elapsedMs / roundMs);
    let expected: ExpectedTrace[] = [];
    for (let count = 1; count < backupsPerSeries && isRunning; count += 1) {
      isRunning = await run.sleep(backupIntervalMs);
      expected = selectExpectedTraces(run, firstRound);
      await backUp(run, directory);
    }
    // A restore omits the entries that had expired when the last backup was taken.
    const firstRetainedRound = Math.ceil((run.elapsedMs - retentionMs) / roundMs) + 1;
    const retained = expected.filter(({ trace, isDeleted }) => isDeleted || getRound(trace) >= firstRetainedRound);
    await checkRestore(run, directory, retained);
    rmSync(directory, { recursive: true });
  }
}

async function backUp(run: SoakRun, directory: string): Promise<void> {
  const { deployment } = run;
  await retry('a backup', () =>
    deployment.runCommand('backup', '--url', deployment.pickNode().http, '--to', directory).catch((error: unknown) => {
      const { message } = toError(error);
      throw /corrupt|damaged|differs|expired|internal/.test(message) ? error : new TransientError(message);
    }),
  );
  run.count('backups');
}

/** Returns all traces that the next backup must not contain, and a sample of those that it must contain. */
function selectExpectedTraces(run: SoakRun, firstRound: number): ExpectedTrace[] {
  const random = run.createRandom(`backup ${firstRound}`);
  const listSince = (flag: 'lookedUp' | 'deleted'): TraceRef[] =>
    run.oracle
      .listTraces(flag)
      .filter((trace) => getRound(trace) >= firstRound)
      .toArray();
  const stored = listSince('lookedUp').filter((trace) => !run.oracle.has(trace, 'deleting'));
  const sample = Array.from({ length: Math.min(restoredSampleSize, stored.length) }, () => random.pick(stored));
  return [...listSince('deleted'), ...sample].map((trace) => ({ trace, isDeleted: run.oracle.has(trace, 'deleted') }));
}

async function checkRestore(run: SoakRun, directory: string, expected: readonly ExpectedTrace[]): Promise<void> {
  const { deployment } = run;
  const data = deployment.getPath('restored');
  await deployment.runCommand('backup', 'verify', directory);
  await deployment.runCommand('restore', '--from', directory, '--data', data, '--id', restoredNodeId);
  const cluster = await deployment.prepareRestoredCluster(data);
  await cluster.startAll();
  for (const { trace, isDeleted } of expected) {
    await checkTrace(run, trace, { node: cluster.node(restoredNodeId), wasDeleted: isDeleted }).catch(
      (error: unknown) => {
        throw new Error(`the restored backup is incorrect: ${toError(error).message}`);
      },
    );
    run.count(isDeleted ? 'deleted traces looked up in a restored backup' : 'traces looked up in a restored backup');
  }
  await cluster.stop();
  rmSync(data, { recursive: true });
  run.count('backups verified and restored');
}
