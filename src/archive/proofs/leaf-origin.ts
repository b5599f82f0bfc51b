/**
 * Links the copy of a held trace to the Merkle tree of the file that it came from, so that the trace still verifies
 * against checkpoints that predate the copy. The link is stored as additional leaves of the copy's own tree:
 *
 *   the trace's leaf | header: marker, leaf index u32, leaf count u32 | inclusion path in the original tree
 *
 * The copy's root in the log therefore covers the link, and rewrites and take-overs preserve it like any other leaves.
 */
import { buildInclusionPath, computeRootFromPath, findLeafIndex, merkleHashSizeBytes } from './merkle-tree.ts';

/** The position of a leaf in the tree with this root, which is in hex. */
export interface LeafInclusion {
  readonly root: string;
  readonly leaf: number;
  readonly path: readonly Buffer[];
}

const marker = Buffer.from('quorate leaf origin v1\0\0');
const [indexOffset, countOffset] = [marker.length, marker.length + 4];

/** Returns the leaves of the copy. If the trace was altered, its leaf is not among the originals, and gets no link. */
export function appendLeafOrigin(leaf: Uint8Array, originalLeaves: Uint8Array): Uint8Array {
  const leafIndex = findLeafIndex(originalLeaves, leaf);
  if (leafIndex < 0 || originalLeaves.length === merkleHashSizeBytes) return leaf;
  const header = Buffer.concat([marker], merkleHashSizeBytes);
  header.writeUInt32BE(leafIndex, indexOffset);
  header.writeUInt32BE(originalLeaves.length / merkleHashSizeBytes, countOffset);
  return Buffer.concat([leaf, header, ...buildInclusionPath(originalLeaves, leafIndex)]);
}

/** Returns null if the leaves contain no link. */
export function readLeafOrigin(leaves: Buffer): LeafInclusion | null {
  const getLeaf = (index: number): Buffer =>
    leaves.subarray(merkleHashSizeBytes * index, merkleHashSizeBytes * (index + 1));
  const header = getLeaf(1);
  if (!marker.equals(header.subarray(0, marker.length))) return null;
  const leafIndex = header.readUInt32BE(indexOffset);
  const path = Array.from({ length: leaves.length / merkleHashSizeBytes - 2 }, (_, index) => getLeaf(index + 2));
  const root = computeRootFromPath(getLeaf(0), { leafIndex, count: header.readUInt32BE(countOffset), path });
  return root && { root: root.toHex(), leaf: leafIndex, path };
}
