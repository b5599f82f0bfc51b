/** Proofs of archived traces, and the checkpoints that an auditor keeps for them (docs/proofs.md). */
import { fullSha256 } from '../platform/digest.ts';
import { QuorateError } from '../common/errors.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import { asIndex } from '../raft/types.ts';
import { getClusterEpoch } from '../store/epoch.ts';
import type { ArchivedFile } from '../store/log/archive-record.ts';
import { findArchiveSettings } from '../store/log/archive-journal.ts';
import { getArchiveState } from '../store/log/log-metadata.ts';
import { chainBegin, chainHash, checkpointLine } from './proofs/checkpoint.ts';
import { makeProof, type MadeProof, type ProofReader } from './proofs/make-proof.ts';
import { hasTree } from './proofs/trees-in.ts';

const noProof: MadeProof = { proof: null, spanIds: new Set(), lacksTree: false, skippedFiles: [] };

export class Prover {
  readonly #node: RaftNode;
  readonly #files: () => Promise<readonly ArchivedFile[]>;
  readonly #reader: ProofReader | null;

  /** `reader`: null without --archive. */
  constructor(node: RaftNode, files: () => Promise<readonly ArchivedFile[]>, reader: ProofReader | null) {
    this.#node = node;
    this.#files = files;
    this.#reader = reader;
  }

  /** One line. Rejects with `not-found` if no trace can be proven. */
  async checkpoint(): Promise<string> {
    const files = await this.#files();
    if (!files.some(hasTree))
      throw new QuorateError(
        'not-found',
        'no file of the archive has proofs yet: start all nodes with --archive and --archive-proofs, and wait for the next file',
      );
    const { journal, log, platform } = this.#node.parts;
    const payloads = await journal.readPayloads();
    const hash = payloads.reduce<Buffer>((before, payload) => chainHash(before, fullSha256(payload)), chainBegin);
    return checkpointLine({
      epoch: getClusterEpoch(log.clusterId ?? ''),
      entries: payloads.length,
      hash: hash.toString('hex'),
      timeMs: platform.clock.nowMs(),
    });
  }

  /** The caller makes sure that the trace was not deleted. */
  async prove(traceId: Uint8Array): Promise<MadeProof & { readonly provableFromMs: number | null }> {
    const files = await this.#files();
    const payloads = await this.#node.parts.journal.readPayloads();
    const made = this.#reader === null ? noProof : await makeProof(traceId, { files, payloads, reader: this.#reader });
    return { ...made, provableFromMs: this.#provableFromMs };
  }

  /** What is stored now can be proven from then on: when the file ends that is open, if it gets a hash tree. Otherwise null. */
  get #provableFromMs(): number | null {
    const { journal, log, platform } = this.#node.parts;
    const archive = getArchiveState(this.#node.requireGroup().facts.current, log.clusterId);
    const settings = archive?.holdsBack === true ? findArchiveSettings(journal.entries, asIndex(archive.to + 1)) : null;
    if (settings?.proofs !== true) return null;
    return (Math.floor(platform.clock.nowMs() / settings.everyMs) + 1) * settings.everyMs;
  }
}
