/**
 * Creates inclusion proofs for archived traces, and the checkpoints against which an auditor verifies them
 * (docs/holds.md).
 */
import { listSkippedFiles } from '../common/archive-faults.ts';
import { QuorateError } from '../common/errors.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import { asIndex } from '../raft/types.ts';
import { getClusterEpoch } from '../store/epoch.ts';
import { findArchiveSettings } from '../store/log/archive-journal.ts';
import { getArchiveState } from '../store/log/log-metadata.ts';
import { type FileLists, requireStillArchived } from './archive-reader.ts';
import { formatCheckpoint } from './proofs/checkpoint.ts';
import { buildProof, type DigestedJournal, type ProofResult, type ProofReader } from './proofs/build-proof.ts';
import { computeChainHash, DigestChain } from './proofs/digest-chain.ts';
import { hasTree } from './proofs/entry-digest.ts';

const noProof: ProofResult = {
  proof: null,
  spanKeys: new Set(),
  recordHashes: new Set(),
  hasSpansWithoutTree: false,
  skippedFiles: [],
};

export class Prover {
  readonly #node: RaftNode;
  readonly #fileLists: FileLists;
  readonly #reader: ProofReader | null;
  readonly #digests = new DigestChain();

  /** `reader` is null without --archive. */
  constructor(node: RaftNode, fileLists: FileLists, reader: ProofReader | null) {
    this.#node = node;
    this.#fileLists = fileLists;
    this.#reader = reader;
  }

  /** Returns a checkpoint as one line of text. Rejects with `not-found` if no file has a Merkle tree. */
  async createCheckpoint(): Promise<string> {
    const files = await this.#fileLists.files();
    if (!files.some(hasTree))
      throw new QuorateError(
        'not-found',
        'no archive file has proofs yet: start all nodes with --archive and --archive-proofs, then wait for the next file',
      );
    const { log, platform } = this.#node.context;
    const { history, runs } = await this.#loadJournal();
    return formatCheckpoint({
      epoch: getClusterEpoch(log.clusterId ?? ''),
      entries: history.length,
      hash: computeChainHash(runs, history.length).toString('hex'),
      timeMs: platform.clock.nowMs(),
    });
  }

  /** The caller must ensure that the trace has not been deleted. */
  async prove(traceId: Uint8Array, tenant: string): Promise<ProofResult & { readonly provableFromMs: number | null }> {
    const files = await this.#fileLists.files();
    const journal = await this.#loadJournal();
    if (this.#reader === null) return { ...noProof, provableFromMs: this.#provableFromMs };
    const result = await buildProof(traceId, { files, journal, reader: this.#reader }, tenant).catch(
      async (error: unknown) => {
        await requireStillArchived(this.#fileLists, files, listSkippedFiles(error));
        throw error;
      },
    );
    await requireStillArchived(this.#fileLists, files, result.skippedFiles);
    return { ...result, provableFromMs: this.#provableFromMs };
  }

  async #loadJournal(): Promise<DigestedJournal> {
    const { archiveJournal } = this.#node.context;
    const [{ history }, readPayload] = [archiveJournal, archiveJournal.createPayloadReader()];
    return { history, readPayload, runs: await this.#digests.load(history, readPayload) };
  }

  /**
   * The time at which spans that are stored now become provable, which is the end of the current period. Null if their
   * file will have no Merkle tree.
   */
  get #provableFromMs(): number | null {
    const { archiveJournal, log, platform } = this.#node.context;
    const archive = getArchiveState(this.#node.requireGroup().metadata.current, log.clusterId);
    const settings =
      archive?.holdsBack === true ? findArchiveSettings(archiveJournal.entries, asIndex(archive.to + 1)) : null;
    if (settings?.proofs !== true) return null;
    return (Math.floor(platform.clock.nowMs() / settings.everyMs) + 1) * settings.everyMs;
  }
}
