/**
 * An in-memory archive that another cluster can take over. It does not check the ownership marker;
 * process/location-control.test.ts tests that check.
 */
import type { LocationControl, PublishedState } from '../../src/archive/location-control.ts';
import { MemoryWorker } from './memory-worker.ts';

export class MemoryLocation extends MemoryWorker {
  owner: string | null = null;
  /** Runs before a take-over inspects a file for which it has no metadata record. */
  beforeInspect = (_name: string): Promise<void> => Promise.resolve();
  readonly state = new Map<PublishedState['kind'], { readonly epoch: string; readonly state: PublishedState }>();

  readonly control: LocationControl = {
    enforceOwnership: () => undefined,
    survey: async ({ epoch }) => ({
      owner: this.owner === null ? null : { cluster: this.owner, writer: 'nodes' },
      names: [...this.files.keys()],
      namesWithoutFilter: [],
      hasState: this.state.size > 0,
      publishedStates: [...this.state.values()]
        .filter((published) => published.epoch !== epoch)
        .map(({ state }) => state),
      unreadableStateFiles: [],
    }),
    fence: async ({ cluster }) => void (this.owner = cluster),
    inspect: async ({ name }) => {
      await this.beforeInspect(name);
      return { spans: 1, bytes: 1, filterBytes: 0, sha256: '', filterSha256: '', earliestNanos: '0', latestNanos: '0' };
    },
    rename: async ({ from, to }) => {
      this.files.set(to, this.files.get(from) ?? []);
      this.files.delete(from);
    },
    publish: async (published) => void this.state.set(published.state.kind, published),
  };

  override write(task: Parameters<MemoryWorker['write']>[0]): ReturnType<MemoryWorker['write']> {
    this.owner ??= task.cluster;
    return super.write(task);
  }
}
