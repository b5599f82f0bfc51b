/**
 * Passes the leader's appends to the replica, and turns a pack into an ordinary append first (rule P6 in
 * docs/protocol.md). Rebuilding the entries of a pack takes time, so later appends wait behind it. If they overtook it,
 * the replica would reject them. To Raft, this queue is a part of the network, which may delay and drop messages.
 */
import { toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import { KiB } from '../../common/units.ts';
import type { Platform } from '../../platform/platform.ts';
import type { Append, AppendOutline } from '../../raft/message.ts';
import { asIndex, type Entry, type NodeId, toNodeId } from '../../raft/types.ts';
import { verifyEntry } from '../../store/log/entry.ts';
import type { PackedLogStore } from '../../store/packs/packed-log-store.ts';
import { Pack } from '../../store/packs/pack.ts';
import { getPayloadBytes } from '../transport/codec.ts';
import type { PeerLink } from '../transport/peer-link.ts';
import type { PeerMessage } from '../transport/transport.ts';
import type { Replica } from './replica.ts';

type PackedAppend = PeerMessage & { readonly kind: 'packed-append' };

export interface AppendReceiverOptions {
  readonly platform: Pick<Platform, 'codec' | 'executor'>;
  readonly logger: Logger;
  readonly replica: Pick<Replica, 'receive' | 'termAt'>;
  readonly packs: Pick<PackedLogStore, 'packStore'>;
  readonly isConnected: (node: NodeId) => boolean;
  readonly link: Pick<PeerLink, 'send'>;
  /** Whether this node cannot store the entries now. The leader resends them. */
  readonly shouldDrop: (append: AppendOutline) => boolean;
  /** Called with each pack whose entries were all rebuilt and verified. */
  readonly onPackVerified: (record: Uint8Array, entries: readonly Entry[]) => void;
}

/** The minimum size charged for a queued message, so that the byte limit also bounds the number of empty appends. */
const minMessageBytes = 64 * KiB;

export class AppendReceiver {
  readonly #options: AppendReceiverOptions;
  #queueTail: Promise<void> = Promise.resolve();
  #queuedBytes = 0;
  #isStopped = false;

  constructor(options: AppendReceiverOptions) {
    this.#options = options;
  }

  receive(append: Append): void {
    if (this.#queuedBytes === 0) this.#deliver(append);
    else this.#enqueue(append, getPayloadBytes({ kind: 'raft', message: append }), async () => this.#deliver(append));
  }

  receivePacked(message: PackedAppend): void {
    this.#enqueue(message, message.payload.length, () => this.#deliverPacked(message));
  }

  #deliver(append: Append): void {
    if (!this.#options.shouldDrop(append)) this.#options.replica.receive(append);
  }

  /** `deliver` must not reject. */
  #enqueue({ from }: Pick<Append, 'from'>, payloadBytes: number, deliver: () => Promise<void>): void {
    if (this.#queuedBytes >= limits.bulkQueueBytesMax) return;
    const bytes = Math.max(payloadBytes, minMessageBytes);
    this.#queuedBytes += bytes;
    this.#queueTail = this.#queueTail.then(async () => {
      // Drop the appends of a disconnected leader. Each would count as contact with a leader, and delay this node's
      // vote for a new one.
      if (!this.#isStopped && this.#options.isConnected(toNodeId(from))) await deliver();
      this.#queuedBytes -= bytes;
    });
  }

  async #deliverPacked(message: PackedAppend): Promise<void> {
    const { replica, link, logger } = this.#options;
    const index = asIndex(message.previousIndex + 1);
    try {
      const append = await this.#unpack(message);
      if (append !== null) replica.receive(append);
    } catch (error) {
      logger.warn(
        { peer: message.from, index, error: toError(error).message },
        'failed to read a pack from the leader; requesting its entries instead',
      );
      link.send(toNodeId(message.from), { kind: 'pack-rejected', index });
    }
  }

  /** Resolves with null if the append is dropped. Rejects if the pack does not reproduce a valid run of entries. */
  async #unpack({ kind: _kind, payload, ...fields }: PackedAppend): Promise<Append | null> {
    const { platform, replica, packs, shouldDrop, onPackVerified } = this.#options;
    const emptyAppend: Append = { ...fields, type: 'append', entries: [] };
    // The leader repeats its probes frequently. If this log does not match at the pack's start, or already has its end,
    // an empty append gets the same response without the cost of a rebuild.
    if (replica.termAt(fields.previousIndex) !== fields.previousTerm) return emptyAppend;
    const pack = new Pack(payload, platform.codec);
    const first = asIndex(fields.previousIndex + 1);
    const headers = (await platform.executor.run(pack.readEntryTable())).filter(({ index }) => index >= first);
    const lastTerm = headers.at(-1)?.term;
    if (lastTerm === undefined || first < pack.first) return pack.throwCorrupt(`entry ${first} is not in the pack`);
    if (replica.termAt(pack.last) === lastTerm)
      return { ...emptyAppend, previousIndex: pack.last, previousTerm: lastTerm };
    if (shouldDrop({ entries: headers })) return null;
    const entries = await packs.packStore.rebuild(pack, first, pack.last);
    // The hash chain needs no check here: a pack derives each hash from the previous one, and the log checks that the
    // first entry chains to its predecessor.
    for (const [position, entry] of entries.entries()) {
      verifyEntry(entry);
      if (entry.term < (entries[position - 1]?.term ?? fields.previousTerm) || entry.term > fields.term)
        pack.throwCorrupt(`entry ${entry.index} has an invalid term`);
    }
    if (first === pack.first) onPackVerified(payload, entries);
    return { ...emptyAppend, entries };
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** After `stop`, resolves once no pack is being rebuilt. */
  idle(): Promise<void> {
    return this.#queueTail;
  }
}
