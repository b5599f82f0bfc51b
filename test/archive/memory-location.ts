/**
 * An in-memory archive that another cluster can take over. It does not check the ownership marker;
 * process/location-control.test.ts tests that check.
 */
import type { LocationControl } from '../../src/archive/location-control.ts';
import {
  publishState,
  readOwnState,
  readPublishedState,
  type StateStore,
} from '../../src/archive/process/published-state.ts';
import { MemoryWorker } from './memory-worker.ts';

export const createStateStore = (objects: Map<string, Uint8Array>): StateStore => ({
  async *list() {
    for (const [key, { length }] of objects) yield { key, bytes: length };
  },
  read: async (key) => objects.get(key) ?? null,
  putBytes: async (key, bytes) => void objects.set(key, bytes),
  remove: async (key) => void objects.delete(key),
});

export class MemoryLocation extends MemoryWorker {
  owner: string | null = null;
  /** Runs before a take-over inspects a file for which it has no metadata record. */
  beforeInspect = (_name: string): Promise<void> => Promise.resolve();
  /** The objects under `state/`, by key. */
  readonly state = new Map<string, Uint8Array>();
  readonly namesWithoutFilter = new Set<string>();
  readonly #stateStore = createStateStore(this.state);

  readonly control: LocationControl = {
    enforceOwnership: () => undefined,
    survey: async ({ epoch }) => ({
      owner: this.owner === null ? null : { cluster: this.owner, writer: 'nodes' },
      names: [...this.files.keys()].filter((name) => !this.namesWithoutFilter.has(name)),
      namesWithoutFilter: [...this.namesWithoutFilter],
      ...(await readPublishedState(this.#stateStore, epoch)),
    }),
    readOwnState: (request) => readOwnState(this.#stateStore, request),
    readOwner: async () => (this.owner === null ? null : { cluster: this.owner, writer: 'nodes' }),
    fence: async ({ cluster }) => void (this.owner = cluster),
    inspect: async ({ name }) => {
      await this.beforeInspect(name);
      return { spans: 1, bytes: 1, filterBytes: 0, sha256: '', filterSha256: '', earliestNanos: '0', latestNanos: '0' };
    },
    rename: async ({ from, to }) => {
      this.files.set(to, this.files.get(from) ?? []);
      this.files.delete(from);
    },
    publish: (request) => publishState(this.#stateStore, request),
  };

  override write(task: Parameters<MemoryWorker['write']>[0]): ReturnType<MemoryWorker['write']> {
    this.owner ??= task.cluster;
    return super.write(task);
  }
}
