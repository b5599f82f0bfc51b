/** Parses the text of the web UI as a user would read it, to extract the affected service and related details. */

export interface Clue {
  readonly kind: 'fails' | 'slow' | 'repeats';
  readonly service: string;
  /** Other details in the text: a version, tenant, query, address or caller. */
  readonly names: readonly string[];
  /** True if the text identifies the cause, such as a tenant or a version, so no further investigation is needed. */
  readonly isCause: boolean;
}

const subject = String.raw`(?: (?<version>\d\S*))?: `;
const condition = String.raw`(?: for \S+)? rose`;
const changePatterns: readonly { readonly kind: Clue['kind']; readonly pattern: RegExp }[] = [
  {
    kind: 'fails',
    pattern: new RegExp(`^(?<caller>\\S+?)${subject}error rate of .+ calls to (?<called>\\S+)${condition}`),
  },
  { kind: 'fails', pattern: new RegExp(`^(?<service>\\S+?)${subject}error rate`) },
  {
    kind: 'slow',
    pattern: new RegExp(`^(?<service>\\S+?)${subject}p\\d+ latency of (?<called>.+ calls to \\S+)${condition}`),
  },
  { kind: 'slow', pattern: new RegExp(`^(?<service>\\S+?)${subject}p\\d+ latency`) },
  { kind: 'repeats', pattern: new RegExp(`^(?<service>\\S+?)${subject}(?<called>.+ calls to \\S+)${condition}`) },
];

/** Parses the headline of a detected change. Returns null for any other line. */
export function parseClue(line: string): Clue | null {
  for (const { kind, pattern } of changePatterns) {
    const { caller, called = '', version, service = toServiceName(called) } = pattern.exec(line)?.groups ?? {};
    if (service === '') continue;
    const tenant = parseTenant(line);
    const names = [caller, version, tenant, ...called.split(' calls to ').map(toServiceName)];
    return {
      kind,
      service,
      names: names.filter((name) => name !== undefined && name !== '' && name !== service) as string[],
      isCause: [caller, version, tenant].some((name) => name !== undefined) || kind === 'repeats',
    };
  }
  return null;
}

/** Extracts the tenant from a condition such as `tenant.id=ridge`. */
export const parseTenant = (text: string): string | undefined => /\btenant\.id="?([\w-]+)/.exec(text)?.[1];

/** Maps `ledger.bank.svc` to `ledger`. A query has no dots, and is returned unchanged. */
const toServiceName = (address: string): string => address.replace(/^(\S+?)\..*$/, '$1');

/**
 * Extracts the service and the call from a trace's latency summary, such as
 * `74% of the time was spent in 2 calls to loans GET → bureau.example (135 ms on average).`
 */
export function parseBottleneck(line: string): readonly string[] | null {
  const summaryPattern = /% of the \S+ (?:subtree )?was spent in (?:[\d,]+ calls to )?(\S+) (.+?)(?: itself)? \(\d/;
  const [, service, call] = summaryPattern.exec(line) ?? [];
  return service === undefined || call === undefined ? null : [service, call];
}

export interface Neighbor {
  readonly name: string;
  readonly errorPercent: number;
}

/** Parses an error rate such as `✕ 4.6%`. Returns 0 if there is none. */
export const parseErrorPercent = (text: string): number => Number(/^(?:✕ )?~?[<>]?([\d.]+)%$/.exec(text)?.[1] ?? 0);

/** Extracts the callers or the dependencies from a service's page, where each name and each error rate is one line. */
export function parseNeighbors(lines: readonly string[], side: 'Callers' | 'Dependencies'): readonly Neighbor[] {
  const start = lines.indexOf(side);
  const end = lines.indexOf(side === 'Callers' ? 'Dependencies' : 'Operations', start);
  const items = start === -1 ? [] : lines.slice(start + 1, end);
  return items.flatMap((name, index) =>
    /[ %]|^None$|^Loading…$/.test(name) ? [] : [{ name, errorPercent: parseErrorPercent(items[index + 1] ?? '') }],
  );
}

/** Extracts the incoming operations from the table on a service's page. */
export function parseOperations(rows: readonly (readonly string[])[]): readonly string[] {
  const names = rows.map(([name = '']) => name);
  const start = names.indexOf('Incoming calls');
  const end = names.findIndex((name) => name === 'Outgoing calls' || name === 'Internal spans');
  return start === -1 ? [] : names.slice(start + 1, end === -1 ? names.length : end);
}

/** Extracts the version that fails most from a service's summary. Returns null if none is named. */
export const parseFailingVersion = (lines: readonly string[]): string | null =>
  /In version (\S+), .+ failed/.exec(lines.join('\n'))?.[1] ?? null;

/** Lower error rates are treated as noise. */
const minErrorPercent = 1;
const minOutlierRatio = 3;

/** Returns the one service that fails much more often than the others. Null if none does, or if there are no others. */
export function findErrorOutlier(neighbors: readonly Neighbor[]): string | null {
  const [first, second] = neighbors.toSorted((a, b) => b.errorPercent - a.errorPercent);
  if (first === undefined || second === undefined || first.errorPercent < minErrorPercent) return null;
  return first.errorPercent >= minOutlierRatio * second.errorPercent ? first.name : null;
}
