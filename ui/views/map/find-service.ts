/** Services by a part of their names. */
import type { MapNode } from '../../../src/common/http-answers.ts';

/** The nearest first: the whole name, its beginning, the beginning of a word in it, and then any part. Services come before others. */
export function found(nodes: readonly MapNode[], text: string): readonly MapNode[] {
  const wanted = text.trim().toLowerCase();
  if (wanted === '') return [];
  const rankOf = ({ name, kind }: MapNode): number => {
    const at = name.toLowerCase().indexOf(wanted);
    if (at === -1) return Infinity;
    const place = name.length === wanted.length ? 0 : at === 0 ? 1 : /[\p{L}\p{N}]/u.test(name[at - 1] ?? '') ? 3 : 2;
    return 2 * place + (kind === 'service' ? 0 : 1);
  };
  return nodes
    .map((node) => ({ node, rank: rankOf(node) }))
    .filter(({ rank }) => rank !== Infinity)
    .toSorted((a, b) => a.rank - b.rank || a.node.name.length - b.node.name.length)
    .map(({ node }) => node);
}
