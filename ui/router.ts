/**
 * Client-side router. All state that a link restores is in the URL, and only this file reads or writes it. Unknown
 * parameters are preserved, and default values are omitted.
 */
import { computed, signal } from '@preact/signals';
import { options } from 'preact';
import { proxyPath } from './proxy-path.ts';

export interface UiLocation {
  readonly path: string;
  readonly parameters: Readonly<Record<string, string>>;
}

/** `path` holds the path parameters of the view, such as `id` in `/ui/trace/:id`. */
export interface ViewProps {
  readonly path: Readonly<Record<string, string>>;
}

/** Changes to the query parameters. A null value removes the parameter. */
export type ParameterChanges = Readonly<Record<string, string | null>>;

export const currentLocation = signal<UiLocation>({ path: '/ui/', parameters: {} });

/** It may be invalid. Views read the page's zone from `settings`. */
export const urlTimeZone = computed(() => currentLocation.value.parameters['timeZone'] ?? null);

/** The state of a history entry. A page cannot delete entries, so each one records whose it is. */
interface HistoryEntry {
  /** The ID of the client that was signed in, or null if anyone may return to the entry. */
  readonly owner: string | null;
  readonly values?: Readonly<Record<string, unknown>>;
}

/** Who uses the page. */
interface Viewer {
  /** Whether the page shows only a prompt for credentials. Entries then keep their owners. */
  readonly isLocked: boolean;
  readonly entryOwner: string | null;
}

let viewer: Viewer = { isLocked: false, entryOwner: null };
/** Carries the owner of an entry through the identity provider, whose redirect creates a new entry. */
const ownerParameter = 'entryOwner';

const getEntry = (): HistoryEntry => ({ owner: null, ...(history.state as Partial<HistoryEntry> | null) });

export const hasEntryOwner = (): boolean => getEntry().owner !== null;

/** Returns what `setEntryState` stored in the current history entry, or null. */
export const getEntryState = (name: string): unknown => getEntry().values?.[name] ?? null;

/** Stores a position or a cursor for Back and reload. Browsers write it to disk, so it must not hold span data. */
export function setEntryState(name: string, value: unknown): void {
  const entry = getEntry();
  history.replaceState({ ...entry, values: { ...entry.values, [name]: value } } satisfies HistoryEntry, '');
}

/** Returns the URL at which to continue after signing in. Only the owner of the current entry will get its view. */
export const formatReturnUrl = (): string =>
  formatUrl(withParameters(currentLocation.value, { [ownerParameter]: getEntry().owner }));

export function parseLocation(url: string): UiLocation {
  const { pathname, searchParams } = new URL(url, 'http://node');
  return { path: pathname, parameters: Object.fromEntries(searchParams) };
}

/** Formats a human-readable URL: only characters that would change its meaning are escaped. */
export function formatUrl({ path, parameters }: UiLocation): string {
  const query = Object.entries(parameters)
    .map(([name, value]) => `${encodeReadable(name)}=${encodeReadable(value)}`)
    .join('&');
  return query === '' ? path : `${path}?${query}`;
}

const encodeReadable = (text: string): string =>
  encodeURIComponent(text.toWellFormed())
    .replaceAll('%20', '+')
    .replaceAll(/%(?:3A|2F|2C|40|24)/g, decodeURIComponent);

export function withParameters({ path, parameters }: UiLocation, changes: ParameterChanges): UiLocation {
  const entries = Object.entries({ ...parameters, ...changes }).filter(
    (entry): entry is [string, string] => entry[1] !== null,
  );
  return { path, parameters: Object.fromEntries(entries) };
}

/**
 * Adds the page's tenant to a location within the UI, and its time zone unless the location has one. Only `switchTenant`
 * in tenant.ts changes the tenant. A component that calls this renders again when the zone changes.
 */
export const withPageContext = (target: UiLocation): UiLocation =>
  withParameters(target, {
    tenant: currentLocation.peek().parameters['tenant'] ?? null,
    timeZone: target.parameters['timeZone'] ?? urlTimeZone.value,
  });

/** Navigates to `url` and adds a history entry. The tenant, the time zone and `consistency` are carried over. */
export function navigate(url: string): void {
  const { consistency } = currentLocation.peek().parameters;
  const nextLocation = withPageContext(parseLocation(url));
  const target = consistency === undefined ? nextLocation : withParameters(nextLocation, { consistency });
  const owner = viewer.isLocked ? getEntry().owner : viewer.entryOwner;
  history.pushState({ owner } satisfies HistoryEntry, '', proxyPath + formatUrl(target));
  currentLocation.value = target;
}

/** Updates the query parameters and adds a history entry. */
export const pushParameters = (changes: ParameterChanges): void =>
  navigate(formatUrl(withParameters(currentLocation.peek(), changes)));

/** Updates the query parameters without adding a history entry. */
export const replaceParameters = (changes: ParameterChanges): void =>
  replaceLocation(withParameters(currentLocation.peek(), changes));

/** Navigates to a location, replacing the current history entry. */
export function replaceLocation(nextLocation: UiLocation): void {
  const url = formatUrl(nextLocation);
  if (url === formatUrl(currentLocation.peek())) return;
  history.replaceState(history.state, '', proxyPath + url);
  currentLocation.value = nextLocation;
}

/** Reads the current history entry. That of another client becomes the start page, because its URL holds their query. */
function syncLocation(): void {
  const linked = parseLocation(location.pathname.slice(proxyPath.length) + location.search);
  const entry = getEntry();
  const owner = linked.parameters[ownerParameter] ?? entry.owner;
  const isForeign = !viewer.isLocked && owner !== null && owner !== viewer.entryOwner;
  const target = isForeign
    ? withPageContext({ path: '/ui/', parameters: {} })
    : withParameters(linked, { [ownerParameter]: null });
  const nextEntry: HistoryEntry = { ...(isForeign ? {} : entry), owner: viewer.isLocked ? owner : viewer.entryOwner };
  const isUrlChanged = isForeign || ownerParameter in linked.parameters;
  history.replaceState(nextEntry, '', isUrlChanged ? proxyPath + formatUrl(target) : null);
  currentLocation.value = target;
}

/** Starts handling the browser's back button and clicks on links within the UI. */
export function startRouter(pageViewer: Viewer): void {
  viewer = pageViewer;
  syncLocation();
  installLinkHook();
  addEventListener('popstate', syncLocation);
  document.addEventListener('click', (event) => {
    const link = event.target instanceof Element ? event.target.closest('a') : null;
    const isPlainClick = event.button === 0 && !event.ctrlKey && !event.metaKey && !event.shiftKey && !event.altKey;
    if (link === null || !isPlainClick || event.defaultPrevented || link.target !== '' || link.hasAttribute('download'))
      return;
    if (link.origin !== location.origin || !link.pathname.startsWith(`${proxyPath}/ui/`)) return;
    event.preventDefault();
    navigate(link.pathname.slice(proxyPath.length) + link.search);
  });
}

/** Adds the proxy path and the page's context to rendered links, so that they work when copied or opened in a new tab. */
function installLinkHook(): void {
  const previousHook = options.vnode?.bind(options);
  options.vnode = (vnode) => {
    const props = vnode.props as { href?: unknown };
    if (vnode.type === 'a' && typeof props.href === 'string' && props.href.startsWith('/')) {
      const isView = /^\/ui\/(?!docs\/)/.test(props.href);
      props.href = proxyPath + (isView ? formatUrl(withPageContext(parseLocation(props.href))) : props.href);
    }
    previousHook?.(vnode);
  };
}
