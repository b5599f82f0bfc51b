/**
 * The spans of a scale run. Each export is a function of its number, so a later process can continue the load and knows
 * what every query must return.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { formatCount } from '../../src/common/format.ts';
import { MiB, nsPerMs } from '../../src/common/units.ts';
import { OtlpWorkload } from '../../test/support/otlp-workload.ts';
import { bytesField, fixed64Field, messageField } from '../../test/support/protobuf-writer.ts';
import { eventually } from '../../test/support/quorate-client.ts';
import type { SeededRandom } from '../../test/support/seeded-random.ts';
import { encodeAttribute } from '../../test/support/shop-model.ts';
import { runWorkers } from '../harness/clients.ts';
import { logProgress } from '../harness/command-line.ts';
import { readMemoryMiB, getPid } from '../harness/measure.ts';
import { spansPerBatch } from '../load/load-messages.ts';
import type { Checkpoint } from './checkpoint.ts';
import { longWait, type ScaleCluster } from './scale-cluster.ts';

/** The rate at which `OtlpWorkload` spaces its timestamps. */
export const spansPerMs = 20;
/**
 * The workload repeats its attribute values in each round of this many exports. A round fills four packs, so the
 * repetition does not improve a pack's compression.
 */
const exportsPerRound = 128;
export const minSpans = 2 * exportsPerRound * spansPerBatch;
const exportsInFlight = 8;
/** The load pauses at this packing backlog, so that the disk never has to hold much of the log unpacked. */
const maxPendingBytes = 128 * MiB;
const progressIntervalMs = 30_000;

/** The only span with these values. It is the oldest, so a search for it must cover the whole store. */
export const needle = { traceId: 'ab'.repeat(16), userId: 'needle', rows: 2_000_000_000 };

const countExports = (spans: number): number => Math.ceil(spans / spansPerBatch);

export class Dataset {
  readonly #checkpoint: Checkpoint;
  readonly #workload: OtlpWorkload;
  /** An earlier process may have stored exports before this one without recording them. */
  readonly #uncertainEnd: number;

  constructor(checkpoint: Checkpoint) {
    const { startMs, nextExport } = checkpoint.state;
    this.#checkpoint = checkpoint;
    this.#workload = new OtlpWorkload({ seed: 55, batches: exportsPerRound, spansPerBatch, startMs });
    this.#uncertainEnd = checkpoint.isResumed ? nextExport + exportsPerRound : 0;
  }

  /** The number of spans that were loaded, including the needle and those that have since been deleted. */
  get spanCount(): number {
    return this.#checkpoint.state.nextExport * spansPerBatch + 1;
  }

  /** The size up to which an interrupted process may have loaded spans without recording them. */
  get uncertainSpanCount(): number {
    return this.#uncertainEnd * spansPerBatch;
  }

  /** Picks a stored span. Traces do not cross rounds, and only those of odd rounds are ever deleted. */
  pickSpan(random: SeededRandom, kind: 'kept' | 'deletable'): { traceId: string; spanId: Buffer } {
    for (;;) {
      const index = random.below(this.#checkpoint.state.nextExport);
      const isOddRound = Math.floor(index / exportsPerRound) % 2 === 1;
      if (isOddRound === (kind === 'deletable')) return this.#workload.ids(index, random.below(spansPerBatch));
    }
  }

  /** Loads exports until the store has `spans` spans. Returns the peak memory of any node. */
  async load(cluster: ScaleCluster, spans: number): Promise<number> {
    const { state } = this.#checkpoint;
    const readPeakMiB = (): number => Math.max(...cluster.nodes.map((node) => readMemoryMiB(getPid(node))));
    let peakMiB = readPeakMiB();
    let reportedAtMs = performance.now();
    if (state.nextExport === 0) await this.#store(cluster, 0, this.#encodeNeedle(), needle.traceId, needleSpanId);
    while (state.nextExport < countExports(spans)) {
      // Save before each round rather than after it, so that a resumed step always has a round left to measure.
      this.#checkpoint.save();
      const end = Math.min(countExports(spans), state.nextExport + exportsPerRound);
      const indexes = Array.from({ length: end - state.nextExport }, (_, n) => state.nextExport + n);
      await runWorkers(exportsInFlight, indexes.values(), (index) => {
        const { traceId, spanId } = this.#workload.ids(index, 0);
        return this.#store(cluster, index, this.#workload.body(index), traceId, spanId);
      });
      peakMiB = Math.max(peakMiB, readPeakMiB());
      state.nextExport = end;
      await eventually('packing', async () => (await cluster.fetchPendingBytes()) <= maxPendingBytes, longWait);
      if (performance.now() - reportedAtMs < progressIntervalMs) continue;
      reportedAtMs = performance.now();
      logProgress(`${formatCount(end * spansPerBatch)} spans stored`);
    }
    return peakMiB;
  }

  /** An export is stored atomically, so one of its spans shows whether it has to be sent. */
  async #store(cluster: ScaleCluster, index: number, body: Buffer, traceId: string, spanId: Buffer): Promise<void> {
    const { api } = cluster.getClients(cluster.pickNode(index));
    const isStored = async (): Promise<boolean> => {
      const spanIds = await eventually('a lookup', () => api.fetchSpanIds(traceId).catch(() => undefined));
      return spanIds.includes(spanId.toString('hex'));
    };
    if (index < this.#uncertainEnd && (await isStored())) return;
    await eventually(`export ${index} to be acknowledged`, async () => {
      const { outcome, detail } = await api.export(body);
      if (outcome === 'ok') return true;
      if (outcome === 'fail' || detail.startsWith('200')) throw new Error(`export ${index} was rejected: ${detail}`);
      await delay(1_000);
      if (await isStored()) return true;
      this.#checkpoint.state.resentExports += 1;
      this.#checkpoint.save();
      return false;
    });
  }

  #encodeNeedle(): Buffer {
    const startNs = BigInt(this.#checkpoint.state.startMs) * nsPerMs;
    const span = messageField(2, [
      bytesField(1, Buffer.from(needle.traceId, 'hex')),
      bytesField(2, needleSpanId),
      bytesField(5, 'needle'),
      fixed64Field(7, startNs),
      fixed64Field(8, startNs + nsPerMs),
      encodeAttribute(9, 'user.id', needle.userId),
      encodeAttribute(9, 'db.rows', needle.rows),
    ]);
    const resource = messageField(1, [encodeAttribute(1, 'service.name', 'frontend')]);
    return messageField(1, [resource, messageField(2, [span])]);
  }
}

const needleSpanId = Buffer.alloc(8, 1);
