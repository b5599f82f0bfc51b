/**
 * The phases of a soak run: traffic under faults, then a wait for background work, and finally an audit of the archive.
 */
import type { AlertsResponse } from '../../src/common/alert-types.ts';
import type { Deletion } from '../../src/common/api-types.ts';
import { HttpClient } from '../support/http.ts';
import { auditArchive } from './archive-audit.ts';
import { backUpUntilEnd } from './backups.ts';
import { ContinuousBackup } from './continuous-backup.ts';
import { type Deployment, retry, TransientError } from './deployment.ts';
import { injectFaultsUntilEnd } from './faults.ts';
import { NatsClient } from './nats-client.ts';
import { reportUntilEnd } from './reports.ts';
import { ResourceMonitor } from './resources.ts';
import { type SoakOptions, SoakRun } from './run.ts';
import { Traffic } from './traffic.ts';
import { aggregateUntilEnd, watchWorkersUntilEnd } from './workers.ts';
import { tenants } from './workload.ts';

const statusIntervalSeconds = 2;
const progressIntervalMs = 60_000;

/**
 * Returns a message for each resource that has not leveled off, each stalled alert rule and each feature that was not
 * exercised. Any other failure rejects the promise, or is passed to `onFailure`.
 */
export async function runSoak(
  deployment: Deployment,
  options: SoakOptions,
  onFailure: (error: unknown) => void,
): Promise<string[]> {
  const nats = await NatsClient.connect(deployment.nats.address);
  await Promise.all(deployment.nodes.map((node) => node.start()));
  await waitForAlertRules(deployment);
  const run = new SoakRun(deployment, options);
  const backup = await ContinuousBackup.start(run, onFailure);
  const traffic = new Traffic(run, nats);
  const resources = new ResourceMonitor(run);
  await Promise.all([
    traffic.exportUntilEnd(onFailure),
    traffic.probeUntilEnd(),
    traffic.deleteUntilEnd(),
    aggregateUntilEnd(run),
    reportUntilEnd(run),
    watchWorkersUntilEnd(run),
    backUpUntilEnd(run, backup),
    watchBackupUntilEnd(run, backup),
    injectFaultsUntilEnd(run),
    resources.sampleUntilEnd(backup),
    resources.sampleMemoryPartsUntilEnd(),
    watchStatusUntilEnd(run),
    readEventsUntilEnd(run, nats),
    printProgressUntilEnd(run),
  ]);
  const failures = resources.report();

  console.log('\nWaiting for the alerts, the archive and the purges, and then auditing the archive.');
  await waitForAlerts(run, nats);
  failures.push(...run.alerts.listStalledRules(run.durationMs));
  await waitForEventsAndArchive(run, nats);
  // Delete one more trace before the audit, because its purge also removes the orphaned archive files that a killed
  // leader wrote but never recorded in the log.
  await traffic.deleteRandomTrace(Infinity);
  await waitForPurges(run);
  await checkAccessControl(run);
  await checkMetrics(run);
  await deployment.runCommand('verify', '--url', deployment.survivor.http);
  await backup.waitForNextRun();
  const { archive } = await deployment.fetchStatus();
  for (const child of [backup, ...deployment.nodes]) {
    const exitStatus = await child.stop();
    if (exitStatus !== 'exit code 0') throw new Error(`${child.id} did not shut down cleanly (${exitStatus})`);
  }
  await auditArchive(run, archive?.files ?? 0);
  run.oracle.checkCompleteness();

  console.log();
  for (const [feature, count] of run.counts) {
    console.log(`${String(count).padStart(9)}  ${feature}`);
    if (count === 0) failures.push(`the run had no ${feature}`);
  }
  return failures;
}

/** A new rule starts at the end of the log, so it would miss earlier traffic. */
function waitForAlertRules(deployment: Deployment): Promise<void> {
  return retry('the first evaluation of the alert rules', async () => {
    // Only followers are certain to report the committed state.
    for (const node of deployment.nodes) {
      const { rules } = await deployment.sendForJson<AlertsResponse>('/api/v1/alerts', { node, client: 'staging' });
      if (rules.some(({ state }) => state === 'waiting')) throw new TransientError(JSON.stringify(rules));
    }
  });
}

async function watchBackupUntilEnd(run: SoakRun, backup: ContinuousBackup): Promise<void> {
  while (await run.sleep(30_000)) await backup.waitForNextRun();
}

async function watchStatusUntilEnd(run: SoakRun): Promise<void> {
  const { deployment } = run;
  while (await run.sleep(statusIntervalSeconds * 1_000)) {
    const status = await deployment.fetchStatus();
    if ((status.retention?.trimmedTo ?? 0) > (deployment.lastStatus?.retention?.trimmedTo ?? 0))
      run.count('trims of the log');
    if (status.leader !== null)
      run.count(
        `seconds with the survivor as ${status.leader === status.id ? 'leader' : 'follower'}`,
        statusIntervalSeconds,
      );
    deployment.lastStatus = status;
  }
}

async function readEventsUntilEnd(run: SoakRun, nats: NatsClient): Promise<void> {
  while (await run.sleep(2_000)) await nats.readEvents(run);
}

async function printProgressUntilEnd(run: SoakRun): Promise<void> {
  while (await run.sleep(progressIntervalMs)) {
    const { term, packing, archive } = run.deployment.lastStatus ?? {};
    console.log(
      `${Math.round(run.elapsedMs / 60_000)} min: ${run.counts.get('traces looked up')} traces looked up, term ${term}, ${packing?.packCount} packs, ${archive?.files} archive files`,
    );
  }
}

function waitForAlerts(run: SoakRun, nats: NatsClient): Promise<void> {
  return retry('the evaluation of the alert rules', async () => {
    await nats.readEvents(run);
    const missing = run.alerts.findMissingTransition();
    if (missing !== null) throw new TransientError(missing);
  });
}

async function waitForEventsAndArchive(run: SoakRun, nats: NatsClient): Promise<void> {
  const { deployment, oracle } = run;
  await retry('the publication and archiving of all exports', async () => {
    // NATS redelivers the exports that a killed node had stored but not acknowledged.
    if ((await nats.countQueuedExports()) > 0) throw new TransientError('exports are still queued in NATS');
    await nats.readEvents(run);
    const trace = oracle
      .listTraces('acknowledged')
      .find((candidate) => !oracle.has(candidate, 'announced') && !oracle.has(candidate, 'deleted'));
    if (trace !== undefined) throw new TransientError(`no NATS event lists ${oracle.formatTrace(trace)}`);
    // Log records are exported before their spans, so an archive that reaches the log index of the last NATS event also
    // contains every record.
    const { archive } = await deployment.fetchStatus();
    if ((archive?.archivedTo ?? 0) < nats.lastBlockIndex)
      throw new TransientError(`the archive ends before entry ${nats.lastBlockIndex}: ${JSON.stringify(archive)}`);
  });
}

async function waitForPurges(run: SoakRun): Promise<void> {
  for (const tenant of tenants)
    await retry('the purge of deleted traces', async () => {
      const { deletions } = await run.deployment.sendForJson<{ deletions: Deletion[] }>('/api/v1/deletions', {
        client: tenant,
      });
      // A node is `clean` once it has purged the traces. `sinceMs` is null until the archive has been purged.
      const pending = deletions.find(
        ({ nodes, archive }) => nodes.some(({ state }) => state !== 'clean') || archive?.sinceMs === null,
      );
      if (pending !== undefined) throw new TransientError(JSON.stringify(pending));
      for (const { archive } of deletions) run.count('archive files rewritten by a purge', archive?.files ?? 0);
    });
}

async function checkAccessControl(run: SoakRun): Promise<void> {
  const { deployment } = run;
  for (const node of deployment.nodes) {
    const request = { node, client: 'staging', selectedTenant: 'production', allowedStatus: 403 } as const;
    const { status } = await retry('a read of a foreign tenant', () => deployment.send('/api/v1/traces', request));
    if (status !== 403) throw new Error(`${node.id} allowed a read of a foreign tenant`);
    run.count('reads of a foreign tenant rejected');

    const plaintextClient = new HttpClient(`http://${node.options.http}`);
    const response = await plaintextClient.send({ path: '/livez', timeoutMs: 15_000 }).catch(() => null);
    if (response?.status === 200) throw new Error(`${node.id} served a request without TLS`);
    run.count('plaintext requests rejected');
  }
}

async function checkMetrics(run: SoakRun): Promise<void> {
  for (const node of run.deployment.nodes) {
    const page = String((await retry('a scrape', () => run.deployment.send('/metrics', { node }))).body);
    const [alarm] =
      /^quorate_(?:scrub_findings_total|log_entries_(?:damaged|repaired_total)|packing_failed|archive_faulty_files)\S* [1-9].*/m.exec(
        page,
      ) ?? [];
    if (alarm !== undefined) throw new Error(`${node.id} reports ${alarm}`);
    run.count('packs read', Number(/^quorate_pack_reads_total (\d+)/m.exec(page)?.[1] ?? 0));
  }
}
