/**
 * Takes incremental backups to a directory. Each series of them is verified, restored, compared with the oracle and
 * then removed. The continuous backup gets the same checks after each series, while it keeps running.
 */
import { rmSync } from 'node:fs';
import { toError } from '../../src/common/errors.ts';
import { bucketLocation, type ContinuousBackup, permanentBackupError } from './continuous-backup.ts';
import { restoredNodeId, retry, TransientError } from './deployment.ts';
import type { SoakRun } from './run.ts';
import { checkTrace } from './traffic.ts';
import { getRound, retentionMs, roundMs, type TraceRef } from './workload.ts';

const backupIntervalMs = 30_000;
const backupsPerSeries = 8;
const restoredSampleSize = 200;

interface ExpectedTrace {
  readonly trace: TraceRef;
  readonly isDeleted: boolean;
}

export async function backUpUntilEnd(run: SoakRun, continuousBackup: ContinuousBackup): Promise<void> {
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
    await checkRestore(run, directory, expected);
    rmSync(directory, { recursive: true });
    run.count('directory backups verified and restored');

    expected = selectExpectedTraces(run, Math.floor((run.elapsedMs - retentionMs) / roundMs));
    await continuousBackup.waitForNextRun();
    await checkRestore(run, bucketLocation, expected);
    run.count('bucket backups verified and restored');
  }
}

async function backUp(run: SoakRun, directory: string): Promise<void> {
  const { deployment } = run;
  await retry('a backup', () =>
    deployment.runCommand('backup', '--url', deployment.pickNode().http, '--to', directory).catch((error: unknown) => {
      const { message } = toError(error);
      throw permanentBackupError.test(message) ? error : new TransientError(message);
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

async function checkRestore(run: SoakRun, location: string, expected: readonly ExpectedTrace[]): Promise<void> {
  const { deployment } = run;
  const data = deployment.getPath('restored');
  await deployment.runCommand('backup', 'verify', location);
  await deployment.runCommand('restore', '--from', location, '--data', data, '--id', restoredNodeId);
  // A restore omits the entries that had expired when the last backup was taken.
  const firstRetainedRound = Math.ceil((run.elapsedMs - retentionMs) / roundMs) + 1;
  const retained = expected.filter(({ trace, isDeleted }) => isDeleted || getRound(trace) >= firstRetainedRound);
  const cluster = await deployment.prepareRestoredCluster(data);
  await cluster.startAll();
  // Otherwise the node, which has no `--archive`, would reject the lookups that might need one.
  await deployment.runCommand('archive', 'stop', '--url', cluster.node(restoredNodeId).http, '--yes');
  for (const { trace, isDeleted } of retained) {
    await checkTrace(run, trace, { node: cluster.node(restoredNodeId), wasDeleted: isDeleted }).catch(
      (error: unknown) => {
        throw new Error(`the restored backup is incorrect: ${toError(error).message}`);
      },
    );
    run.count(isDeleted ? 'deleted traces looked up in a restored backup' : 'traces looked up in a restored backup');
  }
  await cluster.stop();
  rmSync(data, { recursive: true });
}
