/** What every page has: the bar with the box, the views and the cluster, and below it one view. */
import './common.css';
import './shell.css';
import { useEffect } from 'preact/hooks';
import { replaceParameters, navigate, currentLocation } from '../router.ts';
import { SearchBox, focusSearchBox } from '../search-box/search-box.tsx';
import { act, useKeys } from '../keys.ts';
import { matchPath } from '../match-path.ts';
import { type Route, routes } from '../routes.ts';
import { set, settings } from '../settings.ts';
import { dropToken, refusal, tokenTurn } from '../token.ts';
import { copy, notice } from './copy.ts';
import { Help, helpIsOpen } from './help.tsx';
import { logLink, logWords } from '../trace/log-link.ts';
import { cluster, clusterError } from '../cluster-status.ts';
import { pluralize } from '../format.ts';
import { reader, signInLink, signOut } from '../session.ts';
import { TokenLine } from './token-line.tsx';
import { Menu } from '../parts/menu.tsx';

const viewsInBar = (): Route[] => routes.filter(({ word, isThere }) => word !== undefined && isThere?.value !== false);

export function Shell() {
  const { path } = currentLocation.value;
  const found = findView(path);
  const inBar = viewsInBar();
  const title = found?.route.title ?? 'No such page';
  useEffect(() => {
    document.title = `${title} · Quorate`;
  }, [title]);
  useKeys(
    {
      box: focusSearchBox,
      view: (press) => {
        const route = inBar[Number(press) - 1];
        if (route !== undefined) navigate(route.path);
      },
      copyLink: () => void copy(location.href, 'the link to this page'),
      zone: () => set({ zone: settings.peek().zone === 'utc' ? 'local' : 'utc' }),
      help: () => (helpIsOpen.value = true),
    },
    { askedLast: true },
  );
  const View = found?.route.view;
  return (
    <>
      <a class="skip" href="#view">
        Skip to the page
      </a>
      <header class="bar">
        <a class="name" href="/ui/">
          quorate
        </a>
        <nav aria-label="Views">
          {inBar.map((route, index) => (
            <a
              key={route.path}
              href={route.path}
              title={`Key ${index + 1}`}
              {...(found?.route === route || path.startsWith(`${route.path}/`) ? { 'aria-current': 'page' } : {})}
            >
              {route.word}
            </a>
          ))}
        </nav>
        <SearchBox />
        <Pill />
        <Who />
        <button class="bare" title="Copy a link to what you see (key y)" onClick={() => act('copyLink')}>
          copy link
        </button>
        <button
          class="help-button"
          aria-label="Keys and settings"
          title="Keys and settings"
          onClick={() => act('help')}
        >
          ?
        </button>
      </header>
      <StaleLine />
      <TokenLine />
      <main id="view" tabIndex={-1}>
        {View === undefined ? (
          <p class="page">
            There is no page at {path}. <a href="/ui/">Go to the traces</a>
          </p>
        ) : (
          <View key={`${path} ${isStale()} ${tokenTurn.value}`} path={found?.parts ?? {}} />
        )}
      </main>
      <Help>
        <LogsSetting />
      </Help>
      <div role="status">{notice.value === '' ? null : <div class="toast">{notice.value}</div>}</div>
    </>
  );
}

function findView(path: string): { readonly route: Route; readonly parts: Record<string, string> } | null {
  for (const route of routes) {
    const parts = matchPath(route.path, path);
    if (parts !== null) return { route, parts };
  }
  return null;
}

const sample = { traceId: '', spanId: '', service: '', startMs: 0, endMs: 0 };

/** Where the logs of a span are. */
function LogsSetting() {
  const { logs } = settings.value;
  const isWrong = logs !== '' && logLink(logs, sample) === null;
  return (
    <label class="logs">
      Logs of a span are at{' '}
      <input
        value={logs}
        placeholder="https://logs.example/?trace={traceId}&from={start}"
        spellcheck={false}
        onInput={({ currentTarget }) => set({ logs: currentTarget.value.trim() })}
      />
      <small class={isWrong ? 'warn' : 'quiet'}>
        {isWrong
          ? 'Write an address that begins with https:// or http:// and the name of a host.'
          : `It can have ${logWords.map((word) => `{${word}}`).join(' ')}. If it answers with JSON, as Loki does, a span shows its lines.`}
      </small>
    </label>
  );
}

interface Words {
  readonly mood: 'good' | 'warn' | 'error' | '';
  readonly text: string;
}

function words(): Words {
  const known = cluster.value;
  if (clusterError.value?.code === 'unauthenticated')
    return { mood: 'warn', text: signInLink() === null ? 'needs a token' : 'not signed in' };
  if (clusterError.value !== null)
    return { mood: 'error', text: known === null ? 'no answer' : `${known.id} does not answer` };
  if (known === null) return { mood: '', text: 'asking the node' };
  const { leader, members, mode, voterSets } = known;
  const count = new Set(voterSets.flat()).size;
  const present = members.filter(({ connected, voter }) => connected && voter).length;
  const here = `${present} of ${pluralize(count, 'node')}`;
  if (leader === null) return { mood: 'warn', text: `no leader · ${here}${mode === 'ap' ? '' : ' · writes wait'}` };
  return { mood: present === count ? 'good' : 'warn', text: `${leader} leads · ${here}` };
}

/** The state of the cluster in the corner of every page. */
function Pill() {
  const { mood, text } = words();
  return (
    <a
      class={`pill ${mood}`}
      href="/ui/cluster"
      title={clusterError.value?.message ?? 'The cluster, as this node sees it'}
    >
      <i />
      <span>{text}</span>
    </a>
  );
}

// Without a majority, a node cannot say whether it has everything. People can then read what it has: `consistency=stale` in
// the URL goes with every request of the page, and this line says so.

const isStale = (): boolean => currentLocation.value.parameters['consistency'] === 'stale';

function StaleLine() {
  if (!isStale()) return null;
  const known = cluster.value;
  const isBack = known !== null && known.leader !== null;
  return (
    <p class="stale" role="status">
      You see what {known?.id ?? 'this node'} has.{' '}
      {isBack ? 'A majority is there again.' : 'The newest spans may be missing.'}{' '}
      <button onClick={() => replaceParameters({ consistency: null })}>show everything</button>
    </p>
  );
}

/** Who has signed in, what they may do, and the way in and out. */
function Who() {
  if (reader.value === null) {
    const link = signInLink();
    // After a refusal, the line below the bar has the link.
    if (link === null || refusal.value !== null) return null;
    return (
      <a class="who" href={link} onClick={dropToken}>
        Sign in
      </a>
    );
  }
  const { name, roles } = reader.value;
  return (
    <div class="who" title={name}>
      <Menu word={name}>
        <p>{name}</p>
        <p class="quiet">{roles.length === 0 ? 'no role' : `may ${roles.join(', ')}`}</p>
        <button onClick={() => void signOut()}>Sign out</button>
      </Menu>
    </div>
  );
}
