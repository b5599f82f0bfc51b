/**
 * The service map. A line is all calls of one service to one address, as rows count them, so its numbers are exact. Who answered
 * there is known from the traces of a few calls (called-names.ts). Calls without an address are found in traces (service-map.ts).
 */
import { joinedDurations } from '../../common/duration-histogram.ts';
import type { MapEdge, MapNode } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import type { CallSeries } from '../aggregate/call-rates.ts';
import type { Summarised } from '../aggregate/merge.ts';
import { addToBucket, sumCounts } from '../counts.ts';
import { formatQuery } from '../language/format-query.ts';
import { spanKinds } from '../language/keywords.ts';
import type { SpanCondition } from '../language/query.ts';
import type { Answerer } from './called-names.ts';
import type { FoundCalls } from './joined-calls.ts';
import { type JoinedCalls, nodesNear } from './service-map.ts';

export interface MapLine {
  readonly series: CallSeries;
  /** What its spans have in common besides their service. */
  readonly condition: SpanCondition;
}

export interface NamedLine extends MapLine {
  readonly answerers: readonly Answerer[];
}

/** `hops` calls away from the node `at`, in either direction; null: everything. */
export interface Around {
  readonly at: string | null;
  readonly hops: number;
}

export interface ServiceMapAnswer extends FoundCalls, Summarised {}

/** The lines among series `byAddress`. */
export function linesIn(all: readonly CallSeries[]): MapLine[] {
  const lines = all.filter(({ to = '', calls }) => to !== '' && sumCounts(calls) > 0);
  const nameOf = ({ name, to }: CallSeries): string => JSON.stringify([name, to]);
  const alike = Map.groupBy(lines, nameOf);
  return lines.map((series) => {
    const address: SpanCondition = { kind: 'to', test: { kind: 'equals', text: series.to ?? '' } };
    if (alike.get(nameOf(series))?.length === 1) return { series, condition: address };
    const kind: SpanCondition = { kind: 'span-kind', value: spanKinds.findIndex((one) => one === series.kind) };
    return { series, condition: { kind: 'and', of: [kind, address] } };
  });
}

export const spansOfLine = ({ series, condition }: MapLine): SpanCondition => withService(series.name, condition);

const withService = (service: string, condition: SpanCondition): SpanCondition => ({
  kind: 'and',
  of: [
    { kind: 'service', test: { kind: 'equals', text: service } },
    ...(condition.kind === 'and' ? condition.of : [condition]),
  ],
});

interface OpenEdge extends Pick<MapEdge, 'from' | 'to'> {
  readonly lines: NamedLine[];
}

export function namedMap(
  all: readonly CallSeries[],
  lines: readonly NamedLine[],
  joined: JoinedCalls,
  { at, hops }: Around,
): JoinedCalls & { readonly hasMore: boolean } {
  const nodes = new Map<string, MapNode>(all.map(({ name }) => [name, { name, kind: 'service' }]));
  for (const node of joined.nodes) if (!nodes.has(node.name)) nodes.set(node.name, node);
  const open = new Map<string, OpenEdge>();
  const shared: MapEdge[] = [];
  for (const line of lines) {
    const { name: service, kind } = line.series;
    const { node, behind } = answererOf(line, (name) => nodes.get(name)?.kind === 'service');
    // A service that calls itself is one service.
    if (node.name === service) continue;
    if (!nodes.has(node.name)) nodes.set(node.name, node);
    const [from, to] = kind === 'consumer' ? [node.name, service] : [service, node.name];
    const key = JSON.stringify([from, to]);
    const edge = open.get(key) ?? { from, to, lines: [] };
    open.set(key, edge);
    edge.lines.push(line);
    for (const [name, share] of behind) {
      if (!nodes.has(name)) nodes.set(name, { name, kind: 'service' });
      shared.push(partOf(line, node.name, name, share));
    }
  }
  const edges = joinedEdges([...Array.from(open.values(), edgeOf), ...shared, ...joined.edges]);
  const near = at === null ? null : nodesNear(at, hops, edges);
  const isNear = (name: string): boolean => near?.has(name) ?? true;
  const shownNodes = [...nodes.values()].filter(({ name }) => isNear(name));
  const shownEdges = edges.filter(({ from, to }) => isNear(from) && isNear(to));
  const { statisticsSeriesMax: most } = limits;
  return {
    nodes: shownNodes.slice(0, most).map((node) => withOtherCalls(node, all, edges)),
    edges: shownEdges.slice(0, most),
    hasMore: Math.max(shownNodes.length, shownEdges.length) > most,
  };
}

/** What a line leads to, and the share of each service if several are behind the address. */
function answererOf(
  { series: { name: caller, to: address = '', kind }, answerers }: NamedLine,
  isService: (name: string) => boolean,
): { readonly node: MapNode; readonly behind: ReadonlyMap<string, number> } {
  const nobody = new Map<string, number>();
  const broker = answerers.find((one) => one.broker !== null)?.broker ?? null;
  if (kind === 'producer' || kind === 'consumer')
    return { node: systemNode('messaging', address, broker, isService), behind: nobody };
  const named = answerers.flatMap(({ service }) => service ?? []);
  const services = Map.groupBy(named, (name) => name);
  const [only] = services.keys();
  if (only !== undefined && services.size === 1) return { node: { name: only, kind: 'service' }, behind: nobody };
  const place = placeOf(caller, address);
  const shares = new Map([...services].map(([name, { length }]) => [name, length / named.length]));
  if (shares.size > 0) return { node: { name: place, kind: 'outside' }, behind: shares };
  const database = answerers.find((one) => one.database !== null)?.database ?? null;
  if (database !== null) return { node: systemNode('database', place, database, isService), behind: nobody };
  return { node: { name: place, kind: 'outside' }, behind: nobody };
}

/** A queue can have the name of a service. */
function systemNode(
  kind: 'database' | 'messaging',
  address: string,
  system: string | null,
  isService: (name: string) => boolean,
): MapNode {
  const name = isService(address) ? `${address} (${system ?? kind})` : address;
  return { name, kind, ...(system === null ? {} : { system }) };
}

/** The name of an address that no service answers. `localhost` is another place for each caller. */
export const placeOf = (caller: string, address: string): string =>
  isLoopback(address) ? `${address} of ${caller}` : address;

const isLoopback = (address: string): boolean =>
  /^(localhost|127\.[\d.]+|::1|\[::1\]|0\.0\.0\.0)(:\d+)?$/.test(address);

function edgeOf({ from, to, lines }: OpenEdge): MapEdge {
  const [first, ...others] = lines as [NamedLine, ...NamedLine[]];
  const condition: SpanCondition =
    others.length === 0 ? first.condition : { kind: 'or', of: lines.map((line) => line.condition) };
  const spans = withService(first.series.name, condition);
  const query = formatQuery({ traces: { kind: 'some', spans }, lastMs: null });
  return {
    from,
    to,
    ...(query.length < limits.suggestedQueryCharactersMax ? { query } : {}),
    ...numbersOf(lines.map(({ series }) => series)),
  };
}

type Numbers = Pick<MapEdge, 'calls' | 'errors' | 'durations' | 'fineDurations'>;

function numbersOf(series: readonly CallSeries[]): Numbers {
  const durations: number[] = [];
  for (const step of series.flatMap((one) => one.durations))
    for (const [bucket, count] of step.entries()) addToBucket(durations, bucket, count);
  return {
    calls: sumCounts(series.flatMap(({ calls }) => calls)),
    errors: sumCounts(series.flatMap(({ errors }) => errors)),
    durations,
    fineDurations: joinedDurations(series.flatMap(({ fineDurations }) => fineDurations)),
  };
}

/** The calls that one of several services behind an address got. */
function partOf({ series }: NamedLine, from: string, to: string, share: number): MapEdge {
  const { calls, errors, durations, fineDurations } = numbersOf([series]);
  const scaled = (count: number): number => Math.round(count * share);
  return {
    about: true,
    from,
    to,
    calls: scaled(calls),
    errors: scaled(errors),
    durations: durations.map(scaled),
    fineDurations: { ...fineDurations, counts: Array.from(fineDurations.counts, scaled) },
  };
}

/** One for each pair, the busiest first. */
function joinedEdges(all: readonly MapEdge[]): MapEdge[] {
  const keyOf = ({ from, to }: MapEdge): string => JSON.stringify([from, to]);
  const edges = [...Map.groupBy(all, keyOf).values()].map((same) => {
    const [first, ...others] = same as [MapEdge, ...MapEdge[]];
    if (others.length === 0) return first;
    const durations: number[] = [];
    for (const edge of same)
      for (const [bucket, count] of edge.durations.entries()) addToBucket(durations, bucket, count);
    return {
      from: first.from,
      to: first.to,
      durations,
      ...(same.some(({ about }) => about === true) ? { about: true as const } : {}),
      calls: sumCounts(same.map(({ calls }) => calls)),
      errors: sumCounts(same.map(({ errors }) => errors)),
      fineDurations: joinedDurations(same.map(({ fineDurations }) => fineDurations)),
    };
  });
  return edges.toSorted((one, other) => other.calls - one.calls || (keyOf(one) < keyOf(other) ? -1 : 1));
}

/** A service can serve more calls than the others made. */
function withOtherCalls(node: MapNode, all: readonly CallSeries[], edges: readonly MapEdge[]): MapNode {
  if (node.kind !== 'service') return node;
  const served = all.filter(({ name, kind }) => name === node.name && kind === 'server');
  const known = edges.filter(({ to }) => to === node.name);
  const otherCalls = sumCounts(served.flatMap(({ calls }) => calls)) - sumCounts(known.map(({ calls }) => calls));
  return otherCalls > 0 ? { ...node, otherCalls } : node;
}
