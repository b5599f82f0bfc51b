/** `quorate backup --every`: repeats the backup until the process is stopped, and retries failures. */
import { setTimeout as sleep } from 'node:timers/promises';
import { toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { dayMs } from '../../common/units.ts';
import { Backoff } from '../../platform/backoff.ts';
import type { Address } from '../../platform/pipe.ts';
import { controlHeapHeadroom, stopYoungGenerationGrowth } from '../../platform/real/heap-headroom.ts';
import { reloadCredentials } from '../client/credentials.ts';
import { selectNextNode } from '../client/node-selection.ts';
import { CommandError } from '../command.ts';
import { createLogger } from '../log.ts';
import { listLossyGaps } from '../../backup/backup-gaps.ts';
import { createBackupMetrics, serveBackupMetrics } from './backup-metrics.ts';
import { keepOverriddenMessage } from '../../backup/backup-prune.ts';
import { BackupRun, type BackupRunOptions } from './backup-run.ts';
import { BackupGapError } from '../../backup/backup-store.ts';
import type { BackupWriter } from '../../backup/backup-writer.ts';
import { DeletionFetcher } from './cluster-state.ts';
import { BackupProgress } from './progress.ts';

const retryDelayMs = { min: 1_000, max: 60_000 };
const purgeBudgetMsMin = 10_000;
/** Only one run fails because of a gap, but an alert must have time to fire. */
const gapAlarmMs = dayMs;

interface ContinuousBackupOptions extends Pick<BackupRunOptions, 'url' | 'keepMs' | 'prunesUnexpired'> {
  readonly intervalMs: number;
  readonly metricsAddress: Address | null;
}

export async function backUpContinuously(
  backup: BackupWriter,
  { intervalMs, metricsAddress, ...options }: ContinuousBackupOptions,
): Promise<never> {
  // With V8's default headroom, the garbage of more than a hundred runs would double the memory of the process.
  controlHeapHeadroom(limits.heapGrowingPercentReading);
  stopYoungGenerationGrowth();
  const log = createLogger({ id: 'backup', level: 'info' });
  const metrics = createBackupMetrics();
  metrics.interval.set(intervalMs / 1000);
  if (metricsAddress !== null) await serveBackupMetrics(metrics.registry, metricsAddress);
  log.info({ to: backup.location, intervalMs, keepMs: options.keepMs }, 'continuous backup started');
  const backoff = new Backoff(retryDelayMs.min, Math.min(intervalMs, retryDelayMs.max));
  const purgeBudgetMs = Math.max(intervalMs, purgeBudgetMsMin);
  const deletionFetcher = new DeletionFetcher();
  let [mustExist, warnedAtMs] = [false, -Infinity];
  let { url } = options;
  let hasNodeFailed = false;
  for (;;) {
    // If the credentials cannot be read, the run reports that.
    if (hasNodeFailed) url = await selectNextNode(url).catch(() => url);
    const startMs = Date.now();
    let nextRunMs = performance.now() + intervalMs;
    const progress = new BackupProgress((step) => log.info({ step }, 'backup in progress'));
    const run = new BackupRun(backup, {
      ...options,
      url,
      purgeBudgetMs,
      mustExist,
      deletionFetcher,
      onProgress: progress.show,
    });
    try {
      reloadCredentials();
      await run.run().finally(() => progress.stop());
      const hasRecentGap = listLossyGaps(backup.state).some(
        (gap) => !gap.isAccepted && startMs - gap.foundAtMs < gapAlarmMs,
      );
      metrics.gap.set(Number(hasRecentGap));
      if (run.isKeepOverridden && performance.now() - warnedAtMs > dayMs) {
        warnedAtMs = performance.now();
        log.warn({ keepMs: options.keepMs }, keepOverriddenMessage);
      }
      if (!run.isCurrent)
        throw new CommandError(
          'the backup may lack spans, deletions or holds: set --url to an up-to-date node that can reach a majority',
        );
      const [{ rewrittenFileCount, prunedFileCount, pendingDeletions }, { addedBytes }] = [run, run.copier];
      const isComplete = (pendingDeletions ?? 0) === 0;
      if (isComplete) metrics.lastSuccess.set(startMs / 1000);
      log.info(
        { asOf: new Date(startMs).toISOString(), addedBytes, rewrittenFileCount, prunedFileCount, pendingDeletions },
        isComplete ? 'backup complete' : 'backup copied, purge continues in the next run',
      );
      backoff.reset();
    } catch (error) {
      log.error({ error: toError(error).message, pendingDeletions: run.pendingDeletions }, 'backup failed');
      metrics.failures.inc();
      if (error instanceof BackupGapError) metrics.gap.set(1);
      else if (!(run.isCopied && run.isCurrent)) nextRunMs = performance.now() + backoff.nextDelayMs();
    }
    hasNodeFailed = !(run.isCopied && run.isCurrent);
    mustExist ||= run.hasFiles;
    if (run.isCopied && run.isCurrent) metrics.lastCopy.set(startMs / 1000);
    if (run.pendingDeletions !== null) metrics.pendingDeletions.set(run.pendingDeletions);
    // Each run leaves several copies of the archive journal as garbage, which an idle process would keep.
    globalThis.gc?.();
    // A single timer cannot exceed 24 days.
    for (let delayMs; (delayMs = nextRunMs - performance.now()) > 0;) await sleep(Math.min(delayMs, dayMs));
  }
}
