/**
 * Parses the pages of a bucket listing, in the format of Amazon S3 and in that of the Cloud Storage XML API. A listing
 * decides whether deleted data is gone, so a page that is cut off or cannot be continued is an error, never the end.
 */
import { ObjectStoreError, type StoredFile } from './place.ts';

/** Query parameters. */
export type ListingQuery = Readonly<Record<string, string>>;

export interface ObjectVersion {
  readonly key: string;
  /** Selects this version in a DELETE request. Null if the listing gives no version ID. */
  readonly selector: ListingQuery | null;
  readonly isDeleteMarker: boolean;
}

export interface ListingPage<Item> {
  readonly items: readonly Item[];
  /** Requests the next page. Null on the last one. */
  readonly next: ListingQuery | null;
}

/** `store` names the archive in errors. */
export function parseObjectPage(xml: string, store: string): ListingPage<StoredFile> {
  requireWhole(xml, store);
  const items = elementsIn(xml, 'Contents').map((entry) => ({
    key: textIn(entry, 'Key'),
    bytes: Number(textIn(entry, 'Size')),
  }));
  const next = firstPresent(xml, { 'continuation-token': 'NextContinuationToken' }, { marker: 'NextMarker' });
  if (next === null && isTruncated(xml)) throw withoutMarker(store);
  return { items, next: textIn(xml, 'IsTruncated') === 'false' ? null : next };
}

export function parseVersionPage(xml: string, store: string): ListingPage<ObjectVersion> {
  requireWhole(xml, store);
  const versionsIn = (name: string): ObjectVersion[] =>
    elementsIn(xml, name).map((entry) => ({
      key: textIn(entry, 'Key'),
      selector: firstPresent(entry, { versionId: 'VersionId' }, { generation: 'Generation' }),
      isDeleteMarker: name === 'DeleteMarker',
    }));
  const contents = versionsIn('Contents');
  const items = [
    ...versionsIn('Version'),
    ...contents.filter(({ selector }) => selector !== null),
    ...versionsIn('DeleteMarker'),
  ];
  // A store without versioning ignores `?versions` and lists its current objects.
  const isPlainListing = items.length === 0 && contents.length > 0;
  if (isPlainListing || !isTruncated(xml)) return { items, next: null };
  const next = firstPresent(
    xml,
    { 'key-marker': 'NextKeyMarker', 'version-id-marker': 'NextVersionIdMarker' },
    { marker: 'NextMarker', 'generation-marker': 'NextGenerationMarker' },
  );
  if (next === null) throw withoutMarker(store);
  return { items, next };
}

/** Follows the markers through all pages. `fetchPage` returns null to end the listing. */
export async function* listAllPages<Item>(
  store: string,
  fetchPage: (after: ListingQuery) => Promise<ListingPage<Item> | null>,
): AsyncGenerator<Item, void, undefined> {
  const seen = new Set<string>();
  for (let after: ListingQuery | null = {}; after !== null;) {
    const marker = JSON.stringify(after);
    if (seen.has(marker))
      throw new ObjectStoreError(`${store} returned the same page of a listing twice. Check that store.`);
    seen.add(marker);
    const page: ListingPage<Item> | null = await fetchPage(after);
    yield* page?.items ?? [];
    after = page?.next ?? null;
  }
}

function requireWhole(xml: string, store: string): void {
  if (!/(?:<\/List\w+>|<List\w+[^<>]*\/>)\s*$/.test(xml))
    throw new ObjectStoreError(
      `${store} returned an incomplete or invalid listing. Check that store, and any proxy in front of it.`,
    );
}

const isTruncated = (xml: string): boolean => textIn(xml, 'IsTruncated').trim().toLowerCase() === 'true';

const withoutMarker = (store: string): ObjectStoreError =>
  new ObjectStoreError(
    `${store} returned a truncated listing without a continuation marker, so not all files can be found.`,
  );

/** Each format maps query parameters to elements. Returns the values of the first format whose first element is not empty. */
function firstPresent(xml: string, ...formats: readonly Readonly<Record<string, string>>[]): ListingQuery | null {
  for (const format of formats) {
    const values = Object.entries(format).map(([parameter, element]) => [parameter, textIn(xml, element)] as const);
    if (values[0]?.[1].trim() !== '') return Object.fromEntries(values.filter(([, value]) => value !== ''));
  }
  return null;
}

const elementsIn = (xml: string, name: string): string[] =>
  Array.from(xml.matchAll(new RegExp(`<${name}(?:\\s[^<>]*)?>(.*?)</${name}>`, 'gs')), ([, content = '']) => content);

/** The text of the first element with this name; empty without one. Keys of the archive have no other special characters, but continuation tokens may. */
const textIn = (xml: string, name: string): string =>
  (new RegExp(`<${name}>([^<]*)<`).exec(xml)?.[1] ?? '')
    .replaceAll('&lt;', '<')
    .replaceAll('&gt;', '>')
    .replaceAll('&quot;', '"')
    .replaceAll(/&(?:#39|apos);/g, "'")
    .replaceAll('&amp;', '&');
