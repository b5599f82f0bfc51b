/**
 * Why one of two traces took longer, or failed: what it has and the other lacks, and other such traces have more often than the
 * rest. That one trace lacks an attribute says little alone, because each has ids of its own.
 */
import type { SpanDetails } from '../../trace/span-details.ts';
import type { Differences } from '../traces/differences.ts';

export interface Reason {
  /** `tenant.id=kestrel` */
  readonly condition: string;
  /** Finds the traces that have it. */
  readonly query: string;
  /** How many of the compared traces have it, among those that are like this one and among others. */
  readonly inside: number;
  readonly outside: number;
  /** The service whose spans have it; null: spans of several have it. */
  readonly service: string | null;
}

/** The services whose spans have an attribute in one trace. It is written as the box of a trace takes it. */
type Having = (attribute: string) => Promise<ReadonlySet<string>>;

const reasonsMost = 3;

export async function reasonsFor(
  { inside, outside, differences }: Pick<Differences, 'inside' | 'outside' | 'differences'>,
  having: Having,
  otherHaving: Having,
): Promise<Reason[]> {
  const reasons: Reason[] = [];
  for (const { condition, also, only, inside: its, outside: others } of differences) {
    if (condition === null || only === null || its * outside <= others * inside) continue;
    for (const one of [condition, ...also]) {
      const attribute = attributeIn(one);
      if (attribute === null) continue;
      const [services, ofOther] = await Promise.all([having(attribute), otherHaving(attribute)]);
      if (services.size === 0 || ofOther.size > 0) continue;
      const [service = null] = services.size === 1 ? services : [];
      reasons.push({ condition: one, query: only, inside: its, outside: others, service });
      break;
    }
    if (reasons.length === reasonsMost) break;
  }
  return reasons;
}

const quoted = /^"(.*)"$/s;
const escapes: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t' };
const plain = (text: string): string => {
  const inside = quoted.exec(text)?.[1];
  return inside?.replaceAll(/\\(.)/gs, (_, letter: string) => escapes[letter] ?? letter) ?? text;
};

/** The attribute that a condition asks for, without quotes; null: it asks for something else. */
export function attributeIn(condition: string): string | null {
  const [, key, value] = /^("(?:[^"\\]|\\.)+"|[^\s"=!<>:]+)=("(?:[^"\\]|\\.)*"|[^\s"]+)$/s.exec(condition) ?? [];
  return key === undefined || value === undefined ? null : `${plain(key)}=${plain(value)}`;
}

export interface Differing {
  readonly key: string;
  /** null: it has no such attribute. */
  readonly a: string | null;
  readonly b: string | null;
}

/** What two spans and their resources say differently, by key. */
export function differingAttributes(a: SpanDetails, b: SpanDetails): Differing[] {
  const valuesOf = ({ attributes, resource }: SpanDetails): ReadonlyMap<string, string> =>
    new Map([...resource, ...attributes].map(({ key, value }) => [key, value]));
  const [inA, inB] = [valuesOf(a), valuesOf(b)];
  return [...new Set([...inA.keys(), ...inB.keys()])]
    .toSorted()
    .map((key) => ({ key, a: inA.get(key) ?? null, b: inB.get(key) ?? null }))
    .filter((one) => one.a !== one.b);
}
