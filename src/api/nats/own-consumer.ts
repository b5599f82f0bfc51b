/**
 * The consumer that all nodes of a cluster share. Its name has the epoch of the cluster, which `quorate restore` and `recover`
 * change. A work queue has one consumer for each subject, and a stream with the retention `interest` keeps what any consumer
 * lacks. So the consumer from before goes, once nobody uses it:
 *
 *   a cluster never takes the consumer of another one that is alive
 */
import { type ConsumerConfig, type ConsumerInfo, JetStreamApiError, type JetStreamManager } from '@nats-io/jetstream';
import type { Clock } from '../../platform/clock.ts';
import { Sleeper } from '../../platform/timers.ts';
import type { Events } from '../../service/events.ts';

export const consumerOf = (epoch: string): string => `quorate-${epoch}`;

/** "multiple non-filtered consumers not allowed on workqueue stream", and "filtered consumer not unique on workqueue stream". */
const takenCodes = [10_099, 10_100];
/** Nodes ask for messages all the time. A request stays in the stream for a second, also if its node was killed. */
const requestMs = 1_250;
const idleMs = 3_000;
const pollIntervalMs = 250;

interface AddOptions {
  readonly events: Pick<Events, 'ancestors'>;
  readonly clock: Clock;
  /** Consumers that were in use when this node looked. It never takes their place later, for example while they restart. */
  readonly alive: Set<string>;
}

/** Makes the consumer, if it is not there yet. Rejects with a sentence if another one is in its place. */
export async function addConsumer(
  manager: JetStreamManager,
  stream: string,
  { events, clock, alive }: AddOptions,
  config: Partial<ConsumerConfig> & { readonly durable_name: string },
): Promise<void> {
  const taken = await manager.consumers.add(stream, config).then(
    () => null,
    (error: unknown) => {
      if (error instanceof JetStreamApiError && takenCodes.includes(error.code)) return error;
      throw error;
    },
  );
  const others: ConsumerInfo[] = [];
  for await (const info of manager.consumers.list(stream)) if (info.name !== config.durable_name) others.push(info);
  if (others.length === 0 && taken === null) return;
  const { retention } = (await manager.streams.info(stream)).config;
  if (retention === 'limits') return;
  const former = new Set([...(await events.ancestors()).keys()].map(consumerOf));
  for (const { name } of others.filter((one) => former.has(one.name))) {
    if (!alive.has(name) && (await isIdle(manager, stream, name, clock))) {
      await manager.consumers.delete(stream, name).catch(isGone);
      continue;
    }
    alive.add(name);
    if (taken !== null)
      throw new Error(
        `the cluster from which this one was restored takes exports from the stream ${stream}, too: give this one another stream with --nats-ingest, or end the other cluster and restart this node`,
        { cause: taken },
      );
  }
  if (taken === null) return;
  await manager.consumers.add(stream, config).catch((error: unknown) => {
    const names = others
      .filter((one) => !former.has(one.name) && [undefined, config.filter_subject].includes(one.config.filter_subject))
      .map(({ name }) => name);
    throw new Error(
      `the stream ${stream} is a work queue, and another consumer takes its messages (${names.join(', ')}). If another cluster runs, give this one another stream with --nats-ingest. ` +
        `If nothing uses that consumer, delete it: nats consumer rm ${stream} ${names[0] ?? 'NAME'}`,
      { cause: error },
    );
  });
}

/** Another node of this cluster may have deleted it. */
function isGone(error: unknown): void {
  if (!(error instanceof JetStreamApiError)) throw error;
}

async function isIdle(manager: JetStreamManager, stream: string, name: string, clock: Clock): Promise<boolean> {
  const beganMs = clock.monotonicMs();
  const { delivered } = await manager.consumers.info(stream, name);
  for (let passedMs = 0; passedMs < idleMs; passedMs = clock.monotonicMs() - beganMs) {
    await new Sleeper(clock).sleep(pollIntervalMs);
    const now = await manager.consumers.info(stream, name);
    const isAsked = now.num_waiting > 0 && clock.monotonicMs() - beganMs > requestMs;
    if (isAsked || now.delivered.consumer_seq !== delivered.consumer_seq) return false;
  }
  return true;
}
