/** Searches the map's nodes by name. */
import type { MapNode } from '../../../src/common/api-types.ts';

/** Ranks exact matches first, then prefixes, word prefixes and other substrings. Within a rank, services come first. */
export function findServices(nodes: readonly MapNode[], text: string): readonly MapNode[] {
  const term = text.trim().toLowerCase();
  if (term === '') return [];
  const getRank = ({ name, kind }: MapNode): number => {
    const offset = name.toLowerCase().indexOf(term);
    if (offset === -1) return Infinity;
    const matchRank =
      name.length === term.length ? 0 : offset === 0 ? 1 : /[\p{L}\p{N}]/u.test(name[offset - 1] ?? '') ? 3 : 2;
    return 2 * matchRank + (kind === 'service' ? 0 : 1);
  };
  return nodes
    .map((node) => ({ node, rank: getRank(node) }))
    .filter(({ rank }) => rank !== Infinity)
    .toSorted((a, b) => a.rank - b.rank || a.node.name.length - b.node.name.length)
    .map(({ node }) => node);
}
