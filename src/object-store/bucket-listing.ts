/**
 * Parses the pages of a bucket listing, in the format of Amazon S3 or of the Cloud Storage XML API. A listing decides
 * whether deleted data is gone, so a page that is incomplete or cannot be continued is an error, never the end of the
 * listing.
 */
import { ObjectStoreError, type StoredFile } from './object-store.ts';

export type ListingQuery = Readonly<Record<string, string>>;

export interface ObjectVersion {
  readonly key: string;
  /** The query parameters that select this version in a DELETE request. Null if the listing has no version ID. */
  readonly versionQuery: ListingQuery | null;
  readonly isDeleteMarker: boolean;
  readonly isLatest: boolean;
}

export interface ListingPage<Item> {
  readonly items: readonly Item[];
  /** The parameters that request the next page, or null on the last page. */
  readonly nextPageQuery: ListingQuery | null;
}

/** `storeName` identifies the archive in errors. */
export function parseObjectPage(xml: string, storeName: string): ListingPage<StoredFile> {
  requireCompleteListing(xml, storeName);
  const items = readElements(xml, 'Contents').map((entry) => ({
    key: readText(entry, 'Key'),
    bytes: Number(readText(entry, 'Size')),
  }));
  const continuationQuery = readQueryParameters(
    xml,
    { 'continuation-token': 'NextContinuationToken' },
    { marker: 'NextMarker' },
  );
  if (continuationQuery === null && isTruncated(xml)) throw createMissingMarkerError(storeName);
  return { items, nextPageQuery: readText(xml, 'IsTruncated') === 'false' ? null : continuationQuery };
}

export function parseVersionPage(xml: string, storeName: string): ListingPage<ObjectVersion> {
  requireCompleteListing(xml, storeName);
  const readVersions = (name: string): ObjectVersion[] =>
    readElements(xml, name).map((entry) => ({
      key: readText(entry, 'Key'),
      versionQuery: readQueryParameters(entry, { versionId: 'VersionId' }, { generation: 'Generation' }),
      isDeleteMarker: name === 'DeleteMarker',
      isLatest: readText(entry, 'IsLatest') === 'true',
    }));
  const contents = readVersions('Contents');
  const items = [
    ...readVersions('Version'),
    ...contents.filter(({ versionQuery }) => versionQuery !== null),
    ...readVersions('DeleteMarker'),
  ];
  // A store without versioning ignores `?versions` and lists its current objects.
  const isPlainListing = items.length === 0 && contents.length > 0;
  if (isPlainListing || !isTruncated(xml)) return { items, nextPageQuery: null };
  const nextPageQuery = readQueryParameters(
    xml,
    { 'key-marker': 'NextKeyMarker', 'version-id-marker': 'NextVersionIdMarker' },
    { marker: 'NextMarker', 'generation-marker': 'NextGenerationMarker' },
  );
  if (nextPageQuery === null) throw createMissingMarkerError(storeName);
  return { items, nextPageQuery };
}

/** Follows the continuation markers through all pages. `fetchPage` returns null to end the listing. */
export async function* listAllPages<Item>(
  storeName: string,
  fetchPage: (cursor: ListingQuery) => Promise<ListingPage<Item> | null>,
): AsyncGenerator<Item, void, undefined> {
  const seenCursors = new Set<string>();
  for (let cursor: ListingQuery | null = {}; cursor !== null;) {
    const cursorKey = JSON.stringify(cursor);
    if (seenCursors.has(cursorKey))
      throw new ObjectStoreError(`${storeName} returned the same listing page twice: check the object store`);
    seenCursors.add(cursorKey);
    const page: ListingPage<Item> | null = await fetchPage(cursor);
    yield* page?.items ?? [];
    cursor = page?.nextPageQuery ?? null;
  }
}

function requireCompleteListing(xml: string, storeName: string): void {
  if (!/(?:<\/List\w+>|<List\w+[^<>]*\/>)\s*$/.test(xml))
    throw new ObjectStoreError(
      `${storeName} returned an incomplete or invalid listing: check the object store and any proxy in front of it`,
    );
}

const isTruncated = (xml: string): boolean => readText(xml, 'IsTruncated').trim().toLowerCase() === 'true';

const createMissingMarkerError = (storeName: string): ObjectStoreError =>
  new ObjectStoreError(
    `${storeName} returned a truncated listing without a continuation marker, so some files cannot be listed`,
  );

/**
 * Reads query parameters from XML elements. Each of the alternative `formats` maps parameter names to element names,
 * and the first one whose first element is not empty is used. Returns null if none applies.
 */
function readQueryParameters(
  xml: string,
  ...formats: readonly Readonly<Record<string, string>>[]
): ListingQuery | null {
  for (const format of formats) {
    const values = Object.entries(format).map(([parameter, element]) => [parameter, readText(xml, element)] as const);
    if (values[0]?.[1].trim() !== '') return Object.fromEntries(values.filter(([, value]) => value !== ''));
  }
  return null;
}

const readElements = (xml: string, name: string): string[] =>
  Array.from(xml.matchAll(new RegExp(`<${name}(?:\\s[^<>]*)?>(.*?)</${name}>`, 'gs')), ([, content = '']) => content);

/**
 * Returns the text of the first element with this name, or an empty string. Archive keys contain no XML entities, but
 * continuation tokens may.
 */
const readText = (xml: string, name: string): string =>
  (new RegExp(`<${name}>([^<]*)<`).exec(xml)?.[1] ?? '')
    .replaceAll('&lt;', '<')
    .replaceAll('&gt;', '>')
    .replaceAll('&quot;', '"')
    .replaceAll(/&(?:#39|apos);/g, "'")
    .replaceAll('&amp;', '&');
