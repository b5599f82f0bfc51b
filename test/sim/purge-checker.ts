/**
 * Checks each node's reports about purged traces against the log on its disk and its segment cache (invariants Y2, Y3
 * and Y5 in invariants.ts). A deletion is a tombstone in a log entry of the kind `erase`. `cleanTo` is a node's purge
 * watermark: the log index up to which it has purged all deletions.
 */
import { asIndex, type Entry, type LogIndex, type NodeId } from '../../src/raft/types.ts';
import { decodeTrim } from '../../src/store/log/trim-record.ts';
import { describePack } from '../../src/store/packs/pack-format.ts';
import type { PeerMessage } from '../../src/replication/transport/transport.ts';
import { DeletedTraces } from './deleted-traces.ts';
import type { DiskView } from './disk-view.ts';
import type { EntryOnDisk } from './entry-on-disk.ts';
import { createViolation } from './invariant-checker.ts';
import type { ObservedSegmentCache } from './observed-segments.ts';
import type { PackOnDisk } from './pack-view.ts';

export class PurgeChecker {
  readonly #disks: ReadonlyMap<NodeId, DiskView>;
  readonly #deleted = new DeletedTraces();
  /**
   * The payload that each node last wrote at each index. Damage can restore an older payload, which is not the node's
   * fault.
   */
  readonly #written = new Map<NodeId, Map<LogIndex, Uint8Array>>();
  /** Indexes of the committed `erase` entries, ascending. */
  readonly #tombstoneIndexes: LogIndex[] = [];
  /** The payloads of committed blocks before any purge. */
  readonly #originalPayloads = new Map<LogIndex, Uint8Array>();
  /** For each disk, the last entry verified to be free of the traces deleted up to `cleanTo`. */
  readonly #checked = new Map<NodeId, { readonly cleanTo: LogIndex; readonly last: number }>();
  /** For each pack version, the last deletion that it is known to be free of. */
  readonly #checkedPacks = new WeakMap<PackOnDisk, LogIndex>();
  readonly #everDamaged: ReadonlySet<NodeId>;

  constructor(disks: ReadonlyMap<NodeId, DiskView>, everDamaged: ReadonlySet<NodeId>) {
    this.#disks = disks;
    this.#everDamaged = everDamaged;
  }

  /** Called when an entry is applied for the first time on any node. */
  onCommitted(entry: Entry): void {
    this.#deleted.onCommitted(entry);
    if (entry.kind === 'block') this.#originalPayloads.set(entry.index, entry.payload);
    if (entry.kind === 'erase') this.#tombstoneIndexes.push(entry.index);
    if (entry.kind === 'trim') this.#checkTrim(entry);
  }

  #checkTrim({ index, payload }: Entry): void {
    // `facts` is the metadata that survives the trim, and `erased` its reference to the newest tombstone.
    const { position, facts } = decodeTrim(payload);
    const latestTombstone = this.#tombstoneIndexes.findLast((tombstoneIndex) => tombstoneIndex <= position.index) ?? 0;
    if ((facts?.erased?.newest.index ?? 0) < latestTombstone)
      throw createViolation(
        `Y3: entry ${index} trims the log up to ${position.index}, but does not reference the tombstone at entry ${latestTombstone}`,
      );
  }

  /** Returns whether the entry is a block that contains deleted traces. */
  containsDeletedTraces({ kind, payload }: Entry): boolean {
    return kind === 'block' && !this.#deleted.isEmpty && this.#deleted.describeDeletedTrace([payload]) !== null;
  }

  getOriginalPayload(index: LogIndex): Uint8Array | undefined {
    return this.#originalPayloads.get(index);
  }

  /**
   * Returns whether `node` has written this entry without deleted traces. If its disk still contains them, damage has
   * restored an older value. The simulated disk can do that even after a compaction, which LevelDB cannot.
   */
  hasPurged(node: NodeId, index: number | null): boolean {
    const payload = index === null ? undefined : this.#written.get(node)?.get(asIndex(index));
    return payload !== undefined && this.#deleted.describeDeletedTrace([payload]) === null;
  }

  /** Called when an entry becomes durable on the disk of `node`. */
  onWritten(node: NodeId, { index, payload }: EntryOnDisk): void {
    const payloads = this.#written.get(node) ?? new Map<LogIndex, Uint8Array>();
    this.#written.set(node, payloads.set(index, payload));
    const checked = this.#checked.get(node);
    if (checked !== undefined && index <= checked.last) this.#checked.set(node, { ...checked, last: index - 1 });
  }

  /**
   * Checks a report that `node` sends. Spans can be resent after their deletion, so entries after `cleanTo` are checked
   * only once the node has applied them.
   */
  onMessageSent(node: NodeId, peerMessage: PeerMessage, segments: ObservedSegmentCache | undefined): void {
    const disk = this.#disks.get(node);
    if (peerMessage.kind !== 'report' || peerMessage.clean.cleanTo === 0 || disk === undefined) return;
    const { cleanTo } = peerMessage.clean;
    const checked = this.#checked.get(node);
    const after = Math.max(disk.base, checked?.cleanTo === cleanTo ? checked.last : 0);
    const last = Math.max(after, cleanTo, peerMessage.applied);
    for (let index = asIndex(after + 1); index <= last; index = asIndex(index + 1)) {
      const payload = this.#written.get(node)?.get(index);
      const trace = payload === undefined ? null : this.#deleted.describeDeletedTrace([payload], cleanTo);
      const entry = trace === null ? null : disk.entry(index);
      if (entry !== null && this.#deleted.describeDeletedTrace([entry.payload], cleanTo) !== null)
        throw createViolation(
          `Y2: ${node} reports that it has purged up to entry ${cleanTo}, but its entry ${index} contains ${trace}`,
        );
    }
    this.#checked.set(node, { cleanTo, last });
    this.checkPacks(node, cleanTo);
    this.#checkPackContents(node, cleanTo, segments?.listPacks() ?? [], 'memory');
  }

  /**
   * Checks that no pack in the files of `node` has a trace that was deleted up to `cleanTo`. Packs store IDs in another
   * form than blocks, so their unpacked entries are searched.
   */
  checkPacks(node: NodeId, cleanTo: LogIndex): void {
    this.#checkPackContents(node, cleanTo, this.#disks.get(node)?.packVersions ?? [], 'disk');
    this.#checkPackContents(node, cleanTo, this.#disks.get(node)?.indexedPacks ?? [], 'run index');
  }

  #checkPackContents(
    node: NodeId,
    cleanTo: LogIndex,
    packs: readonly PackOnDisk[],
    location: 'disk' | 'run index' | 'memory',
  ): void {
    for (const pack of packs) {
      if (this.#checkedPacks.get(pack) === cleanTo) continue;
      for (const { index, payload } of pack.entries ?? []) {
        const trace = this.#deleted.describeDeletedTrace([payload], cleanTo);
        if (trace === null || (this.#everDamaged.has(node) && this.hasPurged(node, index))) continue;
        throw createViolation(
          `${location === 'memory' ? 'Y5' : 'Y2'}: ${node} reports that it has purged up to entry ${cleanTo}, but entry ${index} in its ${describePack(pack)} (${location}) contains ${trace}`,
        );
      }
      this.#checkedPacks.set(pack, cleanTo);
    }
  }
}
