/**
 * The durable consumer that all nodes of a cluster share. Its name contains the cluster's epoch, which
 * `quorate restore` and `recover` change. A work queue allows only one consumer per subject, and a stream with
 * `interest` retention keeps every message that any consumer has not read. The consumer of an earlier epoch is
 * therefore deleted once it is idle.
 *
 * Invariant: a cluster never deletes the consumer of another running cluster.
 */
import { type ConsumerConfig, type ConsumerInfo, JetStreamApiError, type JetStreamManager } from '@nats-io/jetstream';
import { quoteForShell } from '../../common/shell-words.ts';
import type { Clock } from '../../platform/clock.ts';
import { Sleeper } from '../../platform/timers.ts';
import type { EventFeed } from '../../service/events.ts';

export const getConsumerName = (clusterEpoch: string): string => `quorate-${clusterEpoch}`;

/** The JetStream error codes for a consumer that overlaps with another one on a work queue stream. */
const conflictCodes = [10_099, 10_100];
/**
 * Running nodes pull continuously, so a pending pull request shows that a consumer is in use. However, a request stays
 * pending for about this long even if its node was killed.
 */
const pullRequestLifetimeMs = 1_250;
const idleThresholdMs = 3_000;
const pollIntervalMs = 250;

interface EnsureConsumerOptions {
  readonly events: Pick<EventFeed, 'listAncestors'>;
  readonly clock: Clock;
  /** Consumers that this node has seen in use. They are never deleted, because their cluster may just be restarting. */
  readonly activeConsumers: Set<string>;
}

/** Creates the consumer unless it exists. Rejects with an actionable error if another consumer conflicts with it. */
export async function ensureConsumer(
  manager: JetStreamManager,
  stream: string,
  { events, clock, activeConsumers }: EnsureConsumerOptions,
  config: Partial<ConsumerConfig> & { readonly durable_name: string },
): Promise<void> {
  const conflictError = await manager.consumers.add(stream, config).then(
    () => null,
    (error: unknown) => {
      if (error instanceof JetStreamApiError && conflictCodes.includes(error.code)) return error;
      throw error;
    },
  );
  const otherConsumers: ConsumerInfo[] = [];
  for await (const info of manager.consumers.list(stream))
    if (info.name !== config.durable_name) otherConsumers.push(info);
  if (otherConsumers.length === 0 && conflictError === null) return;
  const { retention } = (await manager.streams.info(stream)).config;
  if (retention === 'limits') return;
  const ancestorConsumers = new Set([...(await events.listAncestors()).keys()].map(getConsumerName));
  for (const { name } of otherConsumers.filter((consumer) => ancestorConsumers.has(consumer.name))) {
    if (!activeConsumers.has(name) && (await isIdle(manager, stream, name, clock))) {
      await manager.consumers.delete(stream, name).catch(ignoreApiError);
      continue;
    }
    activeConsumers.add(name);
    if (conflictError !== null)
      throw new Error(
        `this cluster was restored from another cluster that is still consuming exports from stream ${stream}: use a different stream with --nats-ingest, or shut down the other cluster and restart this node`,
        { cause: conflictError },
      );
  }
  if (conflictError === null) return;
  await manager.consumers.add(stream, config).catch((error: unknown) => {
    const names = otherConsumers
      .filter(
        (consumer) =>
          !ancestorConsumers.has(consumer.name) &&
          [undefined, config.filter_subject].includes(consumer.config.filter_subject),
      )
      .map(({ name }) => name);
    throw new Error(
      `stream ${stream} is a work queue that already has a consumer (${names.join(', ')}). If it belongs to a running cluster, use a different stream with --nats-ingest. ` +
        `If nothing uses that consumer, delete it: nats consumer rm ${quoteForShell(stream)} ${quoteForShell(names[0] ?? 'NAME')}`,
      { cause: error },
    );
  });
}

/** Another node of this cluster may have deleted the consumer already. */
function ignoreApiError(error: unknown): void {
  if (!(error instanceof JetStreamApiError)) throw error;
}

async function isIdle(manager: JetStreamManager, stream: string, name: string, clock: Clock): Promise<boolean> {
  const startMs = clock.monotonicMs();
  const { delivered } = await manager.consumers.info(stream, name);
  for (let elapsedMs = 0; elapsedMs < idleThresholdMs; elapsedMs = clock.monotonicMs() - startMs) {
    await new Sleeper(clock).sleep(pollIntervalMs);
    const currentInfo = await manager.consumers.info(stream, name);
    const hasPullRequests = currentInfo.num_waiting > 0 && clock.monotonicMs() - startMs > pullRequestLifetimeMs;
    if (hasPullRequests || currentInfo.delivered.consumer_seq !== delivered.consumer_seq) return false;
  }
  return true;
}
