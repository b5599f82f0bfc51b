/** Keeps the worker threads busy with aggregations, and checks that the survivor's threads scan and pack throughout. */
import type { AggregateResponse } from '../../src/common/aggregate-response.ts';
import { minuteMs } from '../../src/common/units.ts';
import { retry, TransientError } from './deployment.ts';
import type { Feature, SoakRun } from './run.ts';
import { listRoundTraces, natsTenant, retentionMs, roundMs, spansPerTrace, type Tenant, tenants } from './workload.ts';

const aggregationIntervalMs = 2_000;
/** Covers packed and unpacked spans, but no expired ones. */
const aggregatedRounds = (0.75 * retentionMs) / roundMs;
const maxIdleMs = 5 * minuteMs;

const featuresByTask = new Map<unknown, Feature>([
  ['write-pack', 'packs written on a worker'],
  // Queries also write packs, in memory. Only the packer verifies them.
  ['verify-pack', 'packs verified on a worker'],
  ['measure', 'column scans on a worker'],
  ['assemble-spans', 'span scans on a worker'],
  ['assemble-wave', 'span scans on a worker'],
]);

export async function watchWorkersUntilEnd(run: SoakRun): Promise<void> {
  const { survivor } = run.deployment;
  const lastSeenMs = new Map(featuresByTask.values().map((feature) => [feature, 0]));
  // preload.ts sends these messages.
  survivor.process?.on('message', (task) => {
    const feature = featuresByTask.get(task);
    if (feature === undefined) return;
    run.count(feature);
    lastSeenMs.set(feature, run.elapsedMs);
  });
  while (await run.sleep(minuteMs))
    for (const [feature, atMs] of lastSeenMs)
      if (run.elapsedMs - atMs > maxIdleMs)
        throw new Error(`${survivor.id} has had no ${feature} for ${maxIdleMs / minuteMs} minutes`);
}

/** Every purge ends the workers. These queries restart the survivor's at once, so its memory samples are comparable. */
export async function aggregateUntilEnd(run: SoakRun): Promise<void> {
  const random = run.createRandom('aggregations');
  while (await run.sleep(aggregationIntervalMs)) {
    const tenant = random.pick(tenants);
    await retry('an aggregation', () => checkAggregation(run, tenant));
    run.count('aggregations');
  }
}

/** Compares the number of recent spans with the oracle. Exports and deletions in progress may count or not. */
async function checkAggregation({ deployment, oracle, elapsedMs }: SoakRun, tenant: Tenant): Promise<void> {
  const endRound = Math.floor(elapsedMs / roundMs);
  const firstRound = Math.max(0, endRound - aggregatedRounds);
  const traces = Array.from({ length: endRound - firstRound }, (_, index) =>
    listRoundTraces(tenant, firstRound + index),
  ).flat();
  const stored = traces.filter((trace) => oracle.has(trace, tenant === natsTenant ? 'lookedUp' : 'acknowledged'));
  const undeleted = traces.filter((trace) => !oracle.has(trace, 'deleted'));
  // Both ends of the range are inclusive.
  const from = new Date(oracle.workload.getRoundTimeMs(firstRound)).toISOString();
  const to = new Date(oracle.workload.getRoundTimeMs(endRound) - 1).toISOString();
  const path = `/api/v1/aggregate?measure=traces&by=operation&from=${from}&to=${to}`;
  const { total, counted, isComplete, warnings } = await deployment.sendForJson<AggregateResponse>(path, {
    client: tenant,
    node: deployment.survivor,
  });
  if (!isComplete) throw new TransientError(warnings.join(' '));
  const min = spansPerTrace * stored.filter((trace) => !oracle.has(trace, 'deleting')).length;
  const max = spansPerTrace * undeleted.filter((trace) => oracle.has(trace, 'sent')).length;
  const { atLeast, atMost } =
    counted !== 'all' && 'atLeast' in counted ? counted : { atLeast: total.spans, atMost: total.spans };
  if (atMost < min || atLeast > max)
    throw new Error(`${path} counted ${total.spans} spans of tenant ${tenant}, expected ${min} to ${max}`);
}
