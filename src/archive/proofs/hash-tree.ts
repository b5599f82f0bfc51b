/** The hash tree of RFC 9162 (2.1), with SHA-256. Leaves are in one piece of bytes, 32 for each. */
import { fullSha256 } from '../../platform/digest.ts';
import type { MerkleTreeHead } from '../../store/log/archive-record.ts';

export const hashBytes = 32;

const [leafMark, nodeMark] = [Uint8Array.of(0), Uint8Array.of(1)];
export const leafHash = (...parts: readonly Uint8Array[]): Buffer => fullSha256(leafMark, ...parts);
const nodeHash = (left: Uint8Array, right: Uint8Array): Buffer => fullSha256(nodeMark, left, right);

/** How many of `count` leaves, at least two, are on the left: the largest power of two below `count`. */
const leftOf = (count: number): number => 2 ** Math.ceil(Math.log2(count) - 1);

/** Of at least one leaf. */
function rootOf(leaves: Uint8Array): Uint8Array {
  if (leaves.length === hashBytes) return leaves;
  const left = hashBytes * leftOf(leaves.length / hashBytes);
  return nodeHash(rootOf(leaves.subarray(0, left)), rootOf(leaves.subarray(left)));
}

export const treeOf = (leaves: Uint8Array): MerkleTreeHead => ({
  root: Buffer.from(rootOf(leaves)).toString('hex'),
  leaves: leaves.length / hashBytes,
});

/** The hashes that lead from leaf number `at` to the root, the lowest first. */
export function pathOf(leaves: Uint8Array, at: number): Uint8Array[] {
  if (leaves.length === hashBytes) return [];
  const left = leftOf(leaves.length / hashBytes);
  const [before, after] = [leaves.subarray(0, hashBytes * left), leaves.subarray(hashBytes * left)];
  return at < left ? [...pathOf(before, at), rootOf(after)] : [...pathOf(after, at - left), rootOf(before)];
}

/** The root of a tree with `count` leaves that has `leaf` as number `at`; null: the path does not fit. */
export function rootWith(
  leaf: Uint8Array,
  { at, count, path }: { readonly at: number; readonly count: number; readonly path: readonly Uint8Array[] },
): Uint8Array | null {
  const beside = path.at(-1);
  if (count === 1 || beside === undefined) return count === 1 && at === 0 && beside === undefined ? leaf : null;
  const left = leftOf(count);
  const isLeft = at < left;
  const below = rootWith(leaf, {
    ...(isLeft ? { at, count: left } : { at: at - left, count: count - left }),
    path: path.slice(0, -1),
  });
  if (below === null) return null;
  return isLeft ? nodeHash(below, beside) : nodeHash(beside, below);
}
