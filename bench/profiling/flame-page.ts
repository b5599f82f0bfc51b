/** Makes a flame graph from a call tree: flame-page.html with the data put in. It needs no other files. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Frame } from './cpu-profile.ts';

/** Frames below this share of the whole are too narrow to see, and are left out. Their callers keep their width. */
const shareMin = 0.0002;

/** `[name, total, self, children]`, times in us. */
type Packed = [string, number, number, Packed[]];

export function flamePage(tree: Frame, title: string): string {
  const page = readFileSync(join(import.meta.dirname, 'flame-page.html'), 'utf8');
  // A `<` in the data could end the script that contains it.
  const inScript = (value: unknown): string => JSON.stringify(value).replaceAll('<', '\\u003c');
  return page
    .replace("'TREE'", () => inScript(pack(tree, tree.totalUs * shareMin)))
    .replace("'TITLE'", () => inScript(title));
}

function pack({ name, totalUs, selfUs, children }: Frame, leastUs: number): Packed {
  const wide = [...children.values()].filter((child) => child.totalUs >= leastUs);
  const sorted = wide.toSorted((a, b) => b.totalUs - a.totalUs);
  return [name, Math.round(totalUs), Math.round(selfUs), sorted.map((child) => pack(child, leastUs))];
}
