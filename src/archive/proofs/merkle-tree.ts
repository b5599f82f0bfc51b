/** The Merkle tree of RFC 9162, section 2.1, with SHA-256. Leaves are passed as concatenated 32-byte hashes. */
import { fullSha256 } from '../../platform/digest.ts';
import type { MerkleTreeHead } from '../../store/log/archive-record.ts';

export const merkleHashSizeBytes = 32;

const [leafPrefix, nodePrefix] = [Uint8Array.of(0), Uint8Array.of(1)];
export const hashLeaf = (...parts: readonly Uint8Array[]): Buffer => fullSha256(leafPrefix, ...parts);
const hashNode = (left: Uint8Array, right: Uint8Array): Buffer => fullSha256(nodePrefix, left, right);

/**
 * Returns the size of the left subtree, which is the largest power of two below `leafCount`. Requires at least two
 * leaves.
 */
const countLeftLeaves = (leafCount: number): number => 2 ** Math.ceil(Math.log2(leafCount) - 1);

/** Requires at least one leaf. */
function computeRoot(leaves: Uint8Array): Uint8Array {
  if (leaves.length === merkleHashSizeBytes) return leaves;
  const leftBytes = merkleHashSizeBytes * countLeftLeaves(leaves.length / merkleHashSizeBytes);
  return hashNode(computeRoot(leaves.subarray(0, leftBytes)), computeRoot(leaves.subarray(leftBytes)));
}

export const buildMerkleTree = (leaves: Uint8Array): MerkleTreeHead => ({
  root: computeRoot(leaves).toHex(),
  leaves: leaves.length / merkleHashSizeBytes,
});

/** Returns the sibling hashes from the leaf at `leafIndex` up to the root, lowest first. */
export function buildInclusionPath(leaves: Uint8Array, leafIndex: number): Uint8Array[] {
  if (leaves.length === merkleHashSizeBytes) return [];
  const leftLeafCount = countLeftLeaves(leaves.length / merkleHashSizeBytes);
  const leftLeaves = leaves.subarray(0, merkleHashSizeBytes * leftLeafCount);
  const rightLeaves = leaves.subarray(leftLeaves.length);
  return leafIndex < leftLeafCount
    ? [...buildInclusionPath(leftLeaves, leafIndex), computeRoot(rightLeaves)]
    : [...buildInclusionPath(rightLeaves, leafIndex - leftLeafCount), computeRoot(leftLeaves)];
}

/**
 * Computes the root of a tree with `count` leaves from one leaf and its inclusion path. Returns null if the path does
 * not match the tree's shape.
 */
export function computeRootFromPath(
  leaf: Uint8Array,
  { leafIndex, count, path }: Readonly<{ leafIndex: number; count: number; path: readonly Uint8Array[] }>,
): Uint8Array | null {
  const sibling = path.at(-1);
  if (count === 1 || sibling === undefined)
    return count === 1 && leafIndex === 0 && sibling === undefined ? leaf : null;
  const leftLeafCount = countLeftLeaves(count);
  const isLeft = leafIndex < leftLeafCount;
  const subtreeRoot = computeRootFromPath(leaf, {
    leafIndex: isLeft ? leafIndex : leafIndex - leftLeafCount,
    count: isLeft ? leftLeafCount : count - leftLeafCount,
    path: path.slice(0, -1),
  });
  if (subtreeRoot === null) return null;
  return isLeft ? hashNode(subtreeRoot, sibling) : hashNode(sibling, subtreeRoot);
}

/** Returns -1 if the leaf is not in the tree. */
export function findLeafIndex(leaves: Uint8Array, leaf: Uint8Array): number {
  for (let offset = 0; offset < leaves.length; offset += merkleHashSizeBytes)
    if (leaves[offset] === leaf[0] && Buffer.compare(leaf, leaves.subarray(offset, offset + merkleHashSizeBytes)) === 0)
      return offset / merkleHashSizeBytes;
  return -1;
}
