/**
 * Which services call which: everything, or one service with its callers and what it calls. The width of a line is the number of
 * calls, and red grows with the share that failed.
 */
import type { MapEdge, MapNode } from '../../../src/common/http-answers.ts';
import './map.css';
import { signal } from '@preact/signals';
import { useEffect, useMemo, useState } from 'preact/hooks';
import {
  replaceParameters,
  withParameters,
  navigate,
  pushParameters,
  currentLocation,
  formatUrl,
} from '../../router.ts';
import { useSearchBox } from '../../search-box/search-box.tsx';
import { pluralize } from '../../format.ts';
import { triggerAction, useShortcuts } from '../../shortcuts.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { copyPeriodLink, getEffectivePeriod, getPeriod, buildTracesLink } from '../../shared/period.ts';
import { PeriodButtons } from '../../shared/period-buttons.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { serviceLink } from '../services/service-link.ts';
import { alarm } from './alarm.ts';
import { Drawing } from './drawing.tsx';
import { EdgeTable } from './edge-table.tsx';
import { found } from './find-service.ts';
import { placed, type PlacedEdge } from './layout.ts';
import { MapSentence } from './map-sentence.tsx';
import { askMap, edgeKey, inTurns, type TimedMap } from './service-map.ts';
import { EdgeWords, NodeName } from './spot-words.tsx';
import { busiest, partOf, type Surroundings } from './surroundings.ts';
import { queryOver } from './traces-over.ts';
import { type Direction, type Spot, walk } from './walk.ts';

const spot = signal<Spot | null>(null);

const narrow = matchMedia('(max-width: 560px)');

function useIsNarrow(): boolean {
  const [isNarrow, setIsNarrow] = useState(narrow.matches);
  useEffect(() => {
    const read = (): void => setIsNarrow(narrow.matches);
    narrow.addEventListener('change', read);
    return () => narrow.removeEventListener('change', read);
  }, []);
  return isNarrow;
}

export function MapView() {
  const { parameters } = currentLocation.value;
  const period = getPeriod(currentLocation.value);
  const { at: wantedAt, find = '' } = parameters;
  const hops = hopsIn(parameters['hops']);
  const isTable = parameters['as'] === 'table';
  const isNarrow = useIsNarrow();
  const whole = useRequest<TimedMap>(
    period.key,
    (stop, takePart) => inTurns(() => askMap(period.getParameters(), {}, stop), takePart),
    {
      isIncomplete: ({ nodes }) => nodes.length === 0 && period.last !== null,
    },
  );
  // Only a map that is too large for one answer has to be asked for again when the reader walks on.
  const isCut = whole.value?.more === true && wantedAt !== undefined;
  const near = useRequest<TimedMap | null>(
    `${period.key} ${isCut ? `${hops} ${wantedAt}` : ''}`,
    async (stop, takePart) =>
      isCut ? inTurns(() => askMap(period.getParameters(), { at: wantedAt, hops }, stop), takePart) : null,
  );
  const { value, error, retry } = isCut ? near : whole;
  const shown = useMemo(
    (): Surroundings | null => (value === null ? null : partOf(value, wantedAt ?? null, hops)),
    [value, wantedAt, hops],
  );
  const drawn = useMemo(
    () => (shown === null || isTable ? null : placed(shown.nodes, shown.edges, isNarrow)),
    [shown, isTable, isNarrow],
  );
  const kinds = new Map(value?.nodes.map(({ name, kind }) => [name, kind]));
  const kindOf = (name: string) => kinds.get(name) ?? 'service';

  /** Who sees that calls fail wants to see those that did. */
  const tracesOver = (edge: MapEdge, isFailed = alarm(edge) > 0): string =>
    buildTracesLink(queryOver(edge, kindOf, isFailed));
  const linkTo = (name: string | null): string =>
    formatUrl(withParameters(currentLocation.value, { at: name, find: null }));
  const middle = (name: string): void => {
    spot.value = { name };
    if (name !== shown?.at) navigate(linkTo(name));
    else if (kindOf(name) === 'service') navigate(serviceLink(name));
  };

  const matching = found(whole.value?.nodes ?? [], find);
  const isThere = (one: Spot | null): one is Spot =>
    one !== null &&
    (shown?.nodes.some(({ name }) => 'name' in one && name === one.name) === true ||
      shown?.edges.some(({ from, to }) => 'from' in one && from === one.from && to === one.to) === true);
  const wanted = [spot.value, ...matching].find(isThere) ?? null;
  const first = shown === null ? undefined : (shown.at ?? busiest(shown) ?? shown.nodes[0]?.name);
  const chosen: Spot | null = wanted ?? (first === undefined || shown?.nodes.length === 0 ? null : { name: first });
  const edge = drawn?.edges.find((one) => chosen !== null && 'from' in chosen && edgeKey(one) === edgeKey(chosen));
  const node = drawn?.nodes.find(({ name }) => chosen !== null && 'name' in chosen && name === chosen.name);
  const move = (direction: Direction): void => {
    if (drawn !== null && chosen !== null) spot.value = walk(drawn, chosen, direction);
  };
  useSearchBox({
    label: 'Find a service by a part of its name, or paste a trace id',
    text: find,
    onType: (text) => {
      spot.value = null;
      replaceParameters({ find: text === '' ? null : text });
    },
    onEnter: (text) => {
      const [best] = found(whole.value?.nodes ?? [], text);
      // A map that is too large for one answer may lack it.
      if (best !== undefined) middle(best.name);
      else if (text !== '' && whole.value?.more === true) navigate(linkTo(text));
    },
  });
  useShortcuts({
    copyLink: () => copyPeriodLink((period.endMs ?? Date.now()) - period.lengthMs, period.endMs ?? Date.now()),
    table: () => replaceParameters({ as: isTable ? null : 'table' }),
    ...(shown === null || isTable
      ? {}
      : {
          further: () => (shown.at === null ? triggerAction('closer') : setHops(hops + 1)),
          nearer: () => (shown.at === null ? triggerAction('farther') : setHops(hops - 1)),
        }),
    ...(find !== ''
      ? { up: () => replaceParameters({ find: null }) }
      : wantedAt !== undefined
        ? { up: () => navigate(linkTo(null)) }
        : {}),
    ...(isTable || chosen === null
      ? {}
      : {
          against: () => move('left'),
          along: () => move('right'),
          down: () => move('down'),
          rise: () => move('up'),
          open: () => {
            if ('name' in chosen) middle(chosen.name);
            else if (edge !== undefined) navigate(tracesOver(edge));
          },
        }),
  });
  const time = getEffectivePeriod(period, value?.firstMs ?? null);
  const seconds = time.ms / 1_000;
  const names = new Set(matching.map(({ name }) => name));
  const inTable = shown?.edges.filter(({ from, to }) => find === '' || names.has(from) || names.has(to)) ?? [];
  return (
    <div class="page">
      <header class="head">
        <h1 class="sentence">
          {value === null || shown === null ? (
            error === null ? (
              'Counting calls'
            ) : (
              'The calls could not be counted.'
            )
          ) : (
            <MapSentence map={value} shown={shown} words={time.label} tracesOver={(worst) => tracesOver(worst, true)} />
          )}
        </h1>
        <PeriodButtons />
      </header>
      {error === null ? null : <ErrorMessage error={error} retry={retry} />}
      {shown === null || value === null || shown.nodes.length === 0 ? null : (
        <>
          <div class="head">
            <p role="status">
              {find !== '' ? (
                <Found names={matching.map(({ name }) => name)} find={find} />
              ) : isTable ? null : (
                <SpotLine {...{ node, edge, at: shown.at, seconds, tracesOver }} />
              )}
            </p>
            <MapChoices {...{ at: shown.at, hops, isTable }} />
          </div>
          {drawn === null ? (
            <EdgeTable edges={inTable} seconds={seconds} tracesOver={tracesOver} />
          ) : (
            <Drawing
              map={drawn}
              at={shown.at}
              chosen={chosen}
              isWanted={shown.at !== null || wanted !== null}
              found={names}
              seconds={seconds}
              tracesOver={tracesOver}
              nodeLink={(name) => (name === shown.at && kindOf(name) === 'service' ? serviceLink(name) : linkTo(name))}
            />
          )}
          <p class="quiet">
            A call counts if its caller names the address that it calls.
            {value.edges.some(({ about }) => about === true) ? ' The others are estimated, and say "about".' : ''}
            {value.more === true
              ? ' Some calls are missing: their names are too long, or there are too many lines.'
              : ''}
          </p>
        </>
      )}
    </div>
  );
}

/** The services whose names have what the reader types. */
function Found({ names: [best, ...others], find }: { readonly names: readonly string[]; readonly find: string }) {
  if (best === undefined) return <>No service has “{find}” in its name.</>;
  return (
    <>
      {others.length === 0 ? null : `${pluralize(others.length + 1, 'name')} have “${find}”. `}
      <kbd>Enter</kbd> puts <NodeName name={best} /> in the middle
    </>
  );
}

// How much of the map is shown, how large, and whether as a table.

const hopsMax = 10;
const within = (hops: number): number => Math.min(hopsMax, Math.max(1, hops));

const hopsIn = (text = '1'): number => within(Number.parseInt(text, 10) || 1);

function setHops(hops: number): void {
  replaceParameters({ hops: within(hops) === 1 ? null : String(within(hops)) });
}

interface MapChoicesProps {
  /** The service in the middle. */
  readonly at: string | null;
  readonly hops: number;
  readonly isTable: boolean;
}

function MapChoices({ at, hops, isTable }: MapChoicesProps) {
  return (
    <div class="choices" role="group" aria-label="What is shown">
      {at === null || isTable ? null : (
        <>
          <button onClick={() => pushParameters({ at: null })}>
            all services <kbd aria-hidden="true">Esc</kbd>
          </button>
          <button disabled={hops === 1} onClick={() => setHops(hops - 1)}>
            one hop less <kbd aria-hidden="true">-</kbd>
          </button>
          <button disabled={hops === hopsMax} onClick={() => setHops(hops + 1)}>
            one more hop <kbd aria-hidden="true">+</kbd>
          </button>
        </>
      )}
      {isTable ? null : (
        <>
          <button onClick={() => triggerAction('farther')}>
            smaller <kbd aria-hidden="true">s</kbd>
          </button>
          <button onClick={() => triggerAction('closer')}>
            larger <kbd aria-hidden="true">w</kbd>
          </button>
          <button onClick={() => triggerAction('wholeMap')}>
            fit <kbd aria-hidden="true">0</kbd>
          </button>
        </>
      )}
      <button aria-pressed={isTable} onClick={() => replaceParameters({ as: isTable ? null : 'table' })}>
        as a table <kbd aria-hidden="true">t</kbd>
      </button>
    </div>
  );
}

interface SpotLineProps {
  readonly node: MapNode | undefined;
  readonly edge: PlacedEdge | undefined;
  /** The service in the middle. */
  readonly at: string | null;
  readonly seconds: number;
  /** To the traces over an edge: those that failed, or all. */
  readonly tracesOver: (edge: PlacedEdge, isFailed?: boolean) => string;
}

/** What is chosen on the map, in words, and what Enter does there. */
function SpotLine({ node, edge, at, seconds, tracesOver }: SpotLineProps) {
  if (edge !== undefined) {
    const isFailed = alarm(edge) > 0;
    const [first, second] = isFailed ? ['the failed traces', 'all'] : ['the traces', 'those that failed'];
    return (
      <>
        <EdgeWords edge={edge} seconds={seconds} />{' '}
        <a class="plain" href={tracesOver(edge, isFailed)}>
          Show {first}
        </a>{' '}
        <kbd>Enter</kbd>
        {edge.errors === 0 ? null : (
          <>
            {' '}
            or{' '}
            <a class="plain" href={tracesOver(edge, !isFailed)}>
              {second}
            </a>
          </>
        )}
      </>
    );
  }
  if (node === undefined) return null;
  const { name, kind, otherCalls = 0 } = node;
  const enter = name !== at ? 'puts it in the middle' : kind === 'service' ? 'shows its numbers' : null;
  return (
    <span class="hint">
      <NodeName name={name} />: <kbd>←</kbd> <kbd>→</kbd> go to its calls
      {enter === null ? null : (
        <>
          , <kbd>Enter</kbd> {enter}
        </>
      )}
      {otherCalls === 0 ? '' : `. ${pluralize(otherCalls, 'call')} came from callers that send no spans`}
    </span>
  );
}
