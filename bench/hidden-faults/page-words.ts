/** What a reader takes from the texts of the web UI: which service is in trouble, and what else belongs to the trouble. */

export interface Clue {
  readonly kind: 'fails' | 'slow' | 'repeats';
  readonly service: string;
  /** What the text names besides: a version, a tenant, a query, an address or a caller. */
  readonly names: readonly string[];
  /** It says for whom or since which version, so there is nothing left to look for. */
  readonly isCause: boolean;
}

const forms: readonly { readonly kind: Clue['kind']; readonly pattern: RegExp }[] = [
  { kind: 'fails', pattern: /^(?<caller>\S+)(?: \d\S*)? calls (?<called>.+), which fails/ },
  { kind: 'fails', pattern: /^(?<service>\S+)(?: (?<version>\d\S*))?(?: .+)? fails(?::| more often)/ },
  { kind: 'slow', pattern: /^(?<service>\S+)(?: (?<version>\d\S*))? waits .+? for (?<called>.+) instead of / },
  { kind: 'slow', pattern: /^(?<service>\S+)(?: (?<version>\d\S*))? .*takes .+ instead of / },
  { kind: 'repeats', pattern: /^(?<service>\S+)(?: \d\S*)? calls (?<called>.+?) (?:[\d.]+ times|more often)/ },
];

/** Of a line of "what changed"; null: it is none. */
export function clueIn(line: string): Clue | null {
  for (const { kind, pattern } of forms) {
    const { caller, called = '', version, service = serviceAt(called) } = pattern.exec(line)?.groups ?? {};
    if (service === '') continue;
    const tenant = tenantIn(line);
    const names = [caller, version, tenant, ...called.split(' at ').map(serviceAt)];
    return {
      kind,
      service,
      names: names.filter((name) => name !== undefined && name !== '' && name !== service) as string[],
      isCause: [caller, version, tenant].some((name) => name !== undefined) || kind === 'repeats',
    };
  }
  return null;
}

/** Of a condition such as `tenant.id=ridge`. */
export const tenantIn = (text: string): string | undefined => /\btenant\.id="?([\w-]+)/.exec(text)?.[1];

/** `ledger.bank.svc` is the ledger. A query has no dots. */
const serviceAt = (address: string): string => address.replace(/^(\S+?)\..*$/, '$1');

/** What a trace says of its time: `74 % of the time went into 2 calls of loans GET → bureau.example, 135 ms each.` */
export function waitIn(line: string): readonly string[] | null {
  const found = /% of the \S+ (?:part )?(?:went into|was spent in) (?:[\d,]+ calls? of )?(\S+) (.+?)(?:: | itself|, )/;
  const [, service, call] = found.exec(line) ?? [];
  return service === undefined || call === undefined ? null : [service, call];
}

export interface Share {
  readonly name: string;
  /** Of its calls, how many failed, in percent. */
  readonly failed: number;
}

/** Of `✕ 4.6 %` */
export const failedIn = (text: string): number => Number(/✕ [<>]?([\d.]+) %/.exec(text)?.[1] ?? 0);

/** The services in the line `CallSeries by accounts ✕ 15 %, payments. Calls limits.` */
export function neighboursIn(lines: readonly string[], side: 'Called by' | 'Calls'): readonly Share[] {
  const listed = new RegExp(`(?:^|\\. )${side} (.+?)(?: and \\d+ more)?\\.(?: |$)`, 'm');
  const [, list = ''] = listed.exec(lines.join('\n')) ?? [];
  return list
    .split(', ')
    .filter((one) => one !== '')
    .map((one) => ({ name: one.split(' ')[0] ?? '', failed: failedIn(one) }));
}

/** What a service is asked for, from the rows of its page: those below the first heading. */
export function operationsIn(rows: readonly (readonly string[])[]): readonly string[] {
  const names = rows.map(([name = '']) => name);
  const [begin, end] = [names.indexOf('Calls that came in'), names.indexOf('Calls to others')];
  return begin === -1 ? [] : names.slice(begin + 1, end === -1 ? names.length : end);
}

/** Of the sentence about a service. */
export const failingVersionIn = (lines: readonly string[]): string | null =>
  /Version (\S+) fails most/.exec(lines.join('\n'))?.[1] ?? null;

/** Less is noise. */
const leastPercent = 1;
const leastFactor = 3;

/** The one that fails, while the others do not; null: none does, or there are no others. */
export function oneThatFails(shares: readonly Share[]): string | null {
  const [first, second] = shares.toSorted((a, b) => b.failed - a.failed);
  if (first === undefined || second === undefined || first.failed < leastPercent) return null;
  return first.failed >= leastFactor * second.failed ? first.name : null;
}
