/**
 * A simulated cluster that runs `verify --data` on a node after every write to its disk. `kill -9` keeps exactly the
 * writes that have completed, so this checks every state that a kill could leave, without killing the node.
 */
import { createBugError } from '../../src/common/errors.ts';
import { verifyDirectory } from '../../src/recovery/verify-directory.ts';
import type { KeyValueStore, KeyValueRange } from '../../src/platform/key-value.ts';
import type { Disk } from '../../src/platform/platform.ts';
import { asNodeId, type Mode } from '../../src/raft/types.ts';
import type { TraceStore } from '../../src/service/trace-store.ts';
import { MessageLinks } from '../sim/message-links.ts';
import { simCodec } from '../sim/platform/codec.ts';
import type { SimDiskState } from '../sim/platform/disk-state.ts';
import { fromByteKey, toByteKey } from '../sim/platform/sorted-byte-map.ts';
import { SimRandom } from '../sim/platform/random.ts';
import { SimScheduler } from '../sim/platform/scheduler.ts';
import { SimNode } from '../sim/sim-node.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { SeededRandom } from '../support/seeded-random.ts';

/** Simulated time after which a condition is considered unreachable. */
const conditionTimeoutMs = 120_000;

export interface CrashPointOptions {
  readonly seed: number;
  readonly mode?: Mode;
  readonly retentionBytes?: number;
}

export class CrashPointCluster {
  readonly nodes: readonly SimNode[];
  readonly links: MessageLinks;
  /** All findings that `verify` has reported, with numbers replaced by `N`. */
  readonly findings = new Set<string>();
  readonly #scheduler = new SimScheduler();
  readonly #random: SeededRandom;
  readonly #verifiedVersions = new Map<SimNode, string>();
  #failure: Error | null = null;

  constructor({ seed, mode = 'cp', retentionBytes }: CrashPointOptions) {
    const random = new SimRandom(seed);
    const scheduler = this.#scheduler;
    const ignore = (): void => undefined;
    const onFatal = (_: SimNode, error: Error): void => void (this.#failure ??= error);
    const members = ['n1', 'n2', 'n3'].map(asNodeId);
    this.#random = new SeededRandom(seed);
    this.links = new MessageLinks({ scheduler, random: random.fork('network'), record: ignore });
    this.nodes = members.map(
      (id) =>
        new SimNode({
          ...{ id, members, scheduler, mode, links: this.links, random: random.fork(id), hasLargeBlocks: false },
          hasPacks: false,
          retention: { ageMs: null, bytes: retentionBytes ?? null },
          observer: {
            onSend: ignore,
            onDeliver: ignore,
            onWritten: ignore,
            onSegmentEvent: ignore,
            onPacksChanged: ignore,
            onApplied: ignore,
            onFatal,
          },
        }),
    );
  }

  /** Starts all nodes that are down, and runs until all are ready. */
  async start(): Promise<void> {
    for (const node of this.nodes) node.start();
    await this.runUntil(() => this.nodes.every(({ store }) => store?.ready === true));
  }

  /** Runs until one of the candidates is the leader, and returns it. */
  async findLeader(candidates = this.nodes): Promise<SimNode> {
    const findCurrentLeader = (): SimNode | undefined =>
      candidates.find(({ store }) => store?.cluster.replicaStatus?.role === 'leader');
    await this.runUntil(() => findCurrentLeader() !== undefined);
    return findCurrentLeader() as SimNode;
  }

  /** Sends one trace without waiting for the response. `stored` resolves with false if the write fails. */
  sendTrace(node: SimNode, noiseBytes = 0): { readonly traceId: string; readonly stored: Promise<boolean> } {
    const { body, traceId } = createSmallExport(this.#random, { spans: 2, noiseBytes });
    const stored = getStore(node).write(body);
    return { traceId, stored: stored.then(Boolean, () => false) };
  }

  /** Sends traces sequentially, and returns their IDs. */
  async writeTraces(node: SimNode, count: number): Promise<string[]> {
    const traceIds: string[] = [];
    while (traceIds.length < count) {
      const { traceId, stored } = this.sendTrace(node);
      await this.#runUntilSettled(stored);
      traceIds.push(traceId);
    }
    return traceIds;
  }

  async deleteTraces(node: SimNode, traceIds: readonly string[]): Promise<void> {
    const request = { traceIds: Buffer.from(traceIds.join(''), 'hex'), spans: traceIds.length, ticket: null, by: null };
    await this.#runUntilSettled(getStore(node).deletions.deleteTraces(request));
  }

  async runFor(durationMs: number): Promise<void> {
    const endMs = this.#scheduler.nowMs + durationMs;
    await this.runUntil(() => this.#scheduler.nowMs >= endMs);
  }

  async runUntil(isDone: () => boolean): Promise<void> {
    const deadlineMs = this.#scheduler.nowMs + conditionTimeoutMs;
    // The first step lets pending promises schedule their events.
    this.#scheduler.after(0, () => undefined);
    while (!isDone()) {
      if (this.#scheduler.nowMs > deadlineMs || !(await this.#scheduler.step()))
        throw new Error(`the condition was never met: ${isDone.toString()}`);
      if (this.#failure !== null) throw this.#failure;
      for (const node of this.nodes) await this.#verifyIfChanged(node);
    }
  }

  async #runUntilSettled(promise: Promise<unknown>): Promise<void> {
    let isSettled = false;
    void promise.catch(() => undefined).then(() => (isSettled = true));
    await this.runUntil(() => isSettled);
    await promise;
  }

  async #verifyIfChanged(node: SimNode): Promise<void> {
    const { keyValues, slotFiles } = node.disk;
    const version = [
      ...Array.from(keyValues, ([name, { history }]) => `${name} ${history.at(-1)?.number}`),
      ...Array.from(slotFiles.values(), (file) => file.version),
    ].join();
    if (this.#verifiedVersions.get(node) === version) return;
    this.#verifiedVersions.set(node, version);
    for (const finding of await verifyDisk(node.disk))
      this.findings.add(finding.replaceAll(/\b[\da-f]*\d[\da-f]*\b/g, 'N'));
  }
}

function getStore({ id, store }: SimNode): TraceStore {
  if (store === null) throw new Error(`${id} is not running`);
  return store;
}

/** Returns the findings of `verify --data`, without changing the disk or advancing time. */
export async function verifyDisk(state: SimDiskState): Promise<string[]> {
  const findings: string[] = [];
  await verifyDirectory({
    disk: openReadOnly(state),
    codec: simCodec,
    onFinding: ({ part, where, what }) => findings.push(`${part}, ${where}: ${what}`),
  });
  return findings;
}

const rejectWrite = (): Promise<never> => Promise.reject(createBugError('verify must not write'));
const close = (): Promise<void> => Promise.resolve();

function openReadOnly(state: SimDiskState): Disk {
  const disk: Omit<Disk, 'space'> = {
    destroyKeyValue: rejectWrite,
    openKeyValue: async (name): Promise<KeyValueStore> => {
      const findKeys = ({ gte, lt, reverse, limit }: KeyValueRange): Uint8Array[] =>
        (state.keyValues.get(name)?.contents.keys(toByteKey(gte), toByteKey(lt), reverse, limit) ?? []).map(
          fromByteKey,
        );
      return {
        get: async (key) => state.peek(name, key),
        getMany: async (keys) => keys.map((key) => state.peek(name, key)),
        keys: async (range) => findKeys(range),
        range: async (range) => findKeys(range).map((key) => [key, state.peek(name, key) as Uint8Array]),
        ...{ batch: rejectWrite, compact: rejectWrite, close },
      };
    },
    openSlotFile: async (name, { slotBytes, slotCount }) => ({
      ...{ slotBytes, slotCount, write: rejectWrite, close },
      read: async () =>
        Array.from(
          { length: slotCount },
          (_, slot) => state.readSlot(name, slot, slotBytes) ?? new Uint8Array(slotBytes),
        ),
    }),
  };
  return disk as Disk;
}
