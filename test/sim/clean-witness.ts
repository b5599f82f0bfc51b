/** Compares what each node tells its peers about deleted traces with the log on its disk, at every report (invariants Y2 and Y3). */
import { asIndex, type Entry, type LogIndex, type NodeId } from '../../src/raft/types.ts';
import { decodeTrim } from '../../src/store/log/trim-record.ts';
import type { PeerMessage } from '../../src/replication/transport/transport.ts';
import { DeletedTraces } from './deleted-traces.ts';
import type { DiskView, EntryOnDisk } from './disk-view.ts';
import { violation } from './witness.ts';

export class CleanWitness {
  readonly #disks: ReadonlyMap<NodeId, DiskView>;
  readonly #deleted = new DeletedTraces();
  /** The payload that each node wrote last in each place. Damage can bring back an earlier one, and the node is not to blame for that. */
  readonly #written = new Map<NodeId, Map<LogIndex, Uint8Array>>();
  /** The committed `erase` entries, ascending. */
  readonly #erasures: LogIndex[] = [];
  /** The payloads of committed blocks, as they were at first. */
  readonly #original = new Map<LogIndex, Uint8Array>();
  /** Up to which entry each disk was found clean of the deletions up to `cleanTo`. */
  readonly #checked = new Map<NodeId, { readonly cleanTo: LogIndex; readonly last: number }>();

  constructor(disks: ReadonlyMap<NodeId, DiskView>) {
    this.#disks = disks;
  }

  /** An entry is applied for the first time. */
  committed(entry: Entry): void {
    this.#deleted.onCommitted(entry);
    if (entry.kind === 'block') this.#original.set(entry.index, entry.payload);
    if (entry.kind === 'erase') this.#erasures.push(entry.index);
    if (entry.kind === 'trim') this.#trimmed(entry);
  }

  #trimmed({ index, payload }: Entry): void {
    const { position, facts } = decodeTrim(payload);
    const newest = this.#erasures.findLast((erasure) => erasure <= position.index) ?? 0;
    if ((facts?.erased?.newest.index ?? 0) < newest)
      throw violation(
        `Y3: entry ${index} trims the log up to ${position.index}, and forgets the deletion of entry ${newest}`,
      );
  }

  /** Whether this is a block with traces that are deleted by now. */
  hasDeleted({ kind, payload }: Entry): boolean {
    return kind === 'block' && !this.#deleted.isEmpty && this.#deleted.findDeleted([payload]) !== null;
  }

  /** The payload of a committed block before any trace was taken out. */
  original(index: LogIndex): Uint8Array | undefined {
    return this.#original.get(index);
  }

  /**
   * Whether `node` has written this entry without deleted traces. If its disk has them all the same, damage brought a former value back. A
   * simulated disk can do that even after a compaction, and LevelDB cannot.
   */
  hasCleaned(node: NodeId, index: number | null): boolean {
    const payload = index === null ? undefined : this.#written.get(node)?.get(asIndex(index));
    return payload !== undefined && this.#deleted.findDeleted([payload]) === null;
  }

  /** An entry is durable on the disk of `node`. */
  written(node: NodeId, { index, payload }: EntryOnDisk): void {
    const written = this.#written.get(node) ?? new Map<LogIndex, Uint8Array>();
    this.#written.set(node, written.set(index, payload));
    const checked = this.#checked.get(node);
    if (checked !== undefined && index <= checked.last) this.#checked.set(node, { ...checked, last: index - 1 });
  }

  /** A message leaves `node`. Spans can come again after their deletion, so of later entries only those count that the node has applied. */
  message(node: NodeId, message: PeerMessage): void {
    const disk = this.#disks.get(node);
    if (message.kind !== 'report' || message.clean.cleanTo === 0 || disk === undefined) return;
    const { cleanTo } = message.clean;
    const checked = this.#checked.get(node);
    const after = Math.max(disk.base, checked?.cleanTo === cleanTo ? checked.last : 0);
    const last = Math.max(after, cleanTo, message.applied);
    for (let index = asIndex(after + 1); index <= last; index = asIndex(index + 1)) {
      const payload = this.#written.get(node)?.get(index);
      const trace = payload === undefined ? null : this.#deleted.findDeleted([payload], cleanTo);
      const entry = trace === null ? null : disk.entry(index);
      if (entry !== null && this.#deleted.findDeleted([entry.payload], cleanTo) !== null)
        throw violation(
          `Y2: ${node} says that it is clean up to entry ${cleanTo}, and its entry ${index} has ${trace}`,
        );
    }
    this.#checked.set(node, { cleanTo, last });
  }
}
