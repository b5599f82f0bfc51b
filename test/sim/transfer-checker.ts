/** Checks state transfers, in which a new member copies its data from a donor (invariants X20 and X21). */
import { emptyLog, type Entry, type LogIndex, type NodeId } from '../../src/raft/types.ts';
import { decodeChunk } from '../../src/replication/transfer/chunk.ts';
import type { PeerMessage } from '../../src/replication/transport/transport.ts';
import { decodeEntry } from '../../src/store/log/entry.ts';
import { Pack } from '../../src/store/packs/pack.ts';
import type { ConfigurationTracker } from './configuration-tracker.ts';
import { DeletedTraces } from './deleted-traces.ts';
import { assertInvariant } from './invariant-checker.ts';
import { unpack } from './pack-view.ts';
import { simCodec } from './platform/codec.ts';
import type { SimNode } from './sim-node.ts';

export const isTransferring = ({ view }: SimNode): boolean => view.hardState()?.isTransferring === true;

export class TransferChecker {
  readonly #configurations: ConfigurationTracker;
  readonly #everDamaged: ReadonlySet<NodeId>;
  readonly #deleted = new DeletedTraces();
  readonly #committedHashes = new Map<LogIndex, string>();
  /** The entry up to which the donor must apply deletions to its response, by request ID. */
  readonly #tombstoneIndexes = new Map<string, number>();

  constructor(configurations: ConfigurationTracker, everDamaged: ReadonlySet<NodeId>) {
    this.#configurations = configurations;
    this.#everDamaged = everDamaged;
  }

  onCommitted(entry: Entry): void {
    this.#deleted.onCommitted(entry);
    this.#committedHashes.set(entry.index, entry.hash);
  }

  onMessageDelivered({ store }: SimNode, message: PeerMessage): void {
    if (message.kind !== 'transfer-request' || message.request.what !== 'log') return;
    const index = Math.max(message.request.tombstoneIndex, store?.cluster.replicaStatus?.applied ?? 0);
    // A response can belong to any delivery of a resent request.
    this.#tombstoneIndexes.set(
      message.requestId,
      Math.min(index, this.#tombstoneIndexes.get(message.requestId) ?? index),
    );
  }

  onMessageSent(node: SimNode, message: PeerMessage): void {
    if (message.kind === 'raft')
      assertInvariant(!isTransferring(node), () => `X20: ${node.id} sent a Raft message during its state transfer`);
    if (message.kind !== 'transfer-response' || this.#deleted.isEmpty) return;
    const { header, parts } = decodeChunk(message.payload);
    if (header.what !== 'log') return;
    const payloads = parts.flatMap((part) =>
      header.form === 'entries'
        ? [decodeEntry(part).payload]
        : (unpack(new Pack(part, simCodec), part).entries ?? []).map(({ payload }) => payload),
    );
    const trace = this.#deleted.describeDeletedTrace(payloads, this.#tombstoneIndexes.get(message.requestId));
    assertInvariant(trace === null, () => `X21: ${node.id} transferred ${trace}`);
  }

  /** Checks the durable state of a node, from which its replica would start if the transfer ended now. */
  checkDisk({ id, view }: SimNode): void {
    const state = view.hardState();
    if (state?.isTransferring !== true || state.commit === 0) return;
    const { term, vote, promised: tail, commit } = state;
    assertInvariant(
      commit === tail.index && this.#committedHashes.get(commit) === tail.hash,
      () => `X20: ${id} has copied up to entry ${tail.index}, which is not committed`,
    );
    assertInvariant(
      vote === null && term >= tail.term,
      () => `X20: ${id} has copied entries of term ${tail.term}, but is in term ${term}`,
    );
    const expected = this.#configurations.getConfigurationAt(commit)?.index ?? emptyLog.index;
    // Damage can revert the base, and with it the configuration that it held.
    if (this.#everDamaged.has(id) && view.entry(expected) === null) return;
    assertInvariant(
      Math.max(state.configuration?.index ?? 0, view.baseRecord?.configurationIndex ?? 0) >= expected,
      () => `X20: ${id} has copied up to entry ${commit}, but has not recorded the configuration of entry ${expected}`,
    );
  }
}
