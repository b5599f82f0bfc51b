/**
 * The headers in which releases up to 1.0.0 send and expect gaps. Several kinds share a keyword, so they are lossy.
 *
 * Each item of `Quorate-Partial` is a keyword or the name of a cell that did not respond. A cell whose name is also a
 * keyword appears twice, as in `archive, cell:archive`. Released clients take any unknown item for a cell, so a new
 * kind of gap must reuse a keyword.
 */
import { formatSkippedHeader, parseSkippedHeader } from './archive-faults.ts';
import { type Gap, hasGap, listFaults, selectGaps, toFaultGaps } from './gaps.ts';

const keywords = ['page', 'expired', 'archive', 'search', 'limit', 'sample', 'time'] as const;
type Keyword = (typeof keywords)[number];
const isKeyword = (item: string): item is Keyword => keywords.some((keyword) => keyword === item);

/** Cell names cannot contain a colon. */
const cellPrefix = 'cell:';

/** Returns null for the gaps that are reported by name. */
function toKeyword(gap: Gap): Keyword | null {
  switch (gap.kind) {
    case 'more-pages':
      return 'page';
    case 'expired':
    case 'expiry-unknown':
    case 'lost':
      return 'expired';
    case 'archive-unreachable':
    case 'faulty-file':
      return 'archive';
    case 'records-omitted':
      return 'limit';
    case 'split-records':
      return 'search';
    // A gone cell must not be named: an alert check of 1.0.0 discards all evidence from a response that names a cell.
    case 'cell-gone':
    case 'unrecognized':
      return 'sample';
    case 'not-searched':
      return gap.reason;
    case 'cell-unreachable':
    case 'unreplicated':
      return null;
    default:
      return gap satisfies never;
  }
}

export function formatLegacyGapHeaders(gaps: readonly Gap[]): Record<string, string> {
  const usedKeywords = new Set(gaps.map(toKeyword));
  const cells = selectGaps(gaps, 'cell-unreachable').flatMap(({ cell }) =>
    isKeyword(cell) ? [cell, cellPrefix + cell] : [cell],
  );
  const members = selectGaps(gaps, 'unreplicated').map(({ member }) => member);
  const headers = {
    'quorate-partial': [...keywords.filter((keyword) => usedKeywords.has(keyword)), ...cells].join(', '),
    // A list of files implies that the rest of the archive was read.
    'quorate-skipped-files': hasGap(gaps, 'archive-unreachable') ? '' : formatSkippedHeader(listFaults(gaps)),
    'quorate-lost': hasGap(gaps, 'lost') ? 'true' : '',
    'quorate-unsettled': members.join(', '),
  };
  return Object.fromEntries(Object.entries(headers).filter(([, value]) => value !== ''));
}

/** The headers of either `fetch` or `node:http`. */
export type ResponseHeaders = Headers | Readonly<Record<string, string | number | readonly string[] | undefined>>;

export function parseLegacyGapHeaders(headers: ResponseHeaders): Gap[] {
  const get = (name: string): string => getHeaderText(headers, name);
  const listItems = (name: string): string[] => get(name).match(/[^\s,]+/g) ?? [];
  const parseItem = (item: string): Gap[] => {
    if (!isKeyword(item)) return [{ kind: 'cell-unreachable', cell: item.replace(cellPrefix, '') }];
    if (item === 'page') return [{ kind: 'more-pages' }];
    if (item === 'expired') return [{ kind: get('quorate-lost') === '' ? 'expired' : 'lost' }];
    if (item !== 'archive') return [{ kind: 'not-searched', reason: item }];
    const faults = parseSkippedHeader(get('quorate-skipped-files'));
    return faults.length === 0 ? [{ kind: 'archive-unreachable' }] : toFaultGaps(faults);
  };
  return [
    ...listItems('quorate-partial')
      .filter((item, i, items) => items[i + 1] !== cellPrefix + item)
      .flatMap(parseItem),
    ...listItems('quorate-unsettled').map((member): Gap => ({ kind: 'unreplicated', member })),
  ];
}

/** Returns the empty string if the header is absent. */
export const getHeaderText = (headers: ResponseHeaders, name: string): string =>
  String((isFetchHeaders(headers) ? headers.get(name) : headers[name]) ?? '');

const isFetchHeaders = (headers: ResponseHeaders): headers is Headers => typeof headers.get === 'function';
