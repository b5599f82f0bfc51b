/**
 * Keyboard shortcuts. The tables below drive both key handling and the help dialog (`?`). Components bind handlers to
 * actions with `useShortcuts`, and an action without a handler does nothing.
 */
import { useLayoutEffect, useRef } from 'preact/hooks';
import { settings } from './settings.ts';

export interface Shortcut {
  /** `KeyboardEvent.key` values, prefixed with `Ctrl+` for Ctrl or Meta, and with `Shift+` for shifted arrows. */
  readonly keys: readonly string[];
  readonly description: string;
}

type ShortcutTable = Readonly<Record<string, Readonly<Record<string, Shortcut>>>>;

/**
 * Shortcuts by group. A page bundles only the tables that it passes to `installShortcuts`, which keeps saved traces
 * small.
 */
export const commonShortcuts = {
  everywhere: {
    focusSearch: { keys: ['/', 'Ctrl+k'], description: 'go to the box at the top' },
    view: { keys: ['1', '2', '3', '4', '5', '6'], description: 'go to a view' },
    copyLink: { keys: ['y'], description: 'copy a link to what you see' },
    zone: { keys: ['u'], description: 'show times in UTC, or in your zone' },
    help: { keys: ['?'], description: 'show the keys' },
    back: { keys: ['Escape'], description: 'close, or go one level up' },
  },
  lists: {
    nextRow: { keys: ['j', 'ArrowDown'], description: 'next row' },
    previousRow: { keys: ['k', 'ArrowUp'], description: 'row before' },
    first: { keys: ['Home'], description: 'first row' },
    last: { keys: ['End'], description: 'last row' },
    pageDown: { keys: ['PageDown'], description: 'next page' },
    pageUp: { keys: ['PageUp'], description: 'page before' },
    open: { keys: ['Enter'], description: 'open the row' },
    expand: { keys: ['l', 'ArrowRight'], description: 'unfold, then go to the first row inside' },
    collapse: { keys: ['h', 'ArrowLeft'], description: 'fold, then go to the parent' },
    mark: { keys: ['x'], description: 'mark the row' },
    preview: { keys: [' '], description: 'show a preview of the row' },
    chart: { keys: ['c'], description: 'go into the chart: arrows move, Shift and arrows choose, Enter opens' },
    singleSpans: { keys: ['s'], description: 'list the single spans that match, or their traces' },
    groupBy: { keys: ['g'], description: 'count them by service, customer or any other attribute' },
    why: { keys: ['w'], description: 'why the slow ones are slow' },
  },
} as const satisfies ShortcutTable;

export const viewShortcuts = {
  charts: {
    earlier: { keys: ['h', 'ArrowLeft'], description: 'show an earlier time' },
    later: { keys: ['l', 'ArrowRight'], description: 'show a later time' },
    widen: { keys: ['Shift+ArrowLeft', 'Shift+ArrowRight'], description: 'choose more of the time, or less' },
  },
  map: {
    moveLeft: { keys: ['h', 'ArrowLeft'], description: 'go to a call from the left, then to its caller' },
    moveRight: { keys: ['l', 'ArrowRight'], description: 'go to a call to the right, then to what it calls' },
    addHop: { keys: ['+', '='], description: 'show one more hop; on the whole map, zoom in' },
    removeHop: { keys: ['-'], description: 'show one hop less; on the whole map, zoom out' },
    zoomMapIn: { keys: ['w'], description: 'zoom in' },
    zoomMapOut: { keys: ['s'], description: 'zoom out' },
    fitMap: { keys: ['0'], description: 'zoom out until everything is there' },
    moveMap: {
      keys: ['Shift+ArrowLeft', 'Shift+ArrowRight', 'Shift+ArrowUp', 'Shift+ArrowDown'],
      description: 'move the map',
    },
    table: { keys: ['t', 'T'], description: 'show the same as a table, or as a map' },
  },
  live: {
    pause: { keys: [' '], description: 'pause, or go on' },
    resume: { keys: ['r'], description: 'go on with the newest' },
    transferLeadership: { keys: ['L'], description: 'make the chosen node the leader' },
  },
  trace: {
    flame: { keys: ['v'], description: 'as a flame graph, or as rows' },
    compare: { keys: ['b'], description: 'compare: with the median trace of this operation, or two marked ones' },
    previousTrace: { keys: ['['], description: 'the previous trace of the same operation' },
    nextTrace: { keys: [']'], description: 'the next trace of the same operation' },
  },
} as const satisfies ShortcutTable;

export const traceShortcuts = {
  trace: {
    nextMatch: { keys: ['n'], description: 'next match' },
    previousMatch: { keys: ['N'], description: 'match before' },
    selectNextError: { keys: ['e'], description: 'what made the trace fail, then the next error' },
    previousError: { keys: ['E'], description: 'error before' },
    criticalPath: { keys: ['c'], description: 'show only where the time went' },
    groups: { keys: ['g'], description: 'fold or unfold repeated calls' },
    expandAll: { keys: ['*'], description: 'unfold everything, or only what matters' },
    fit: { keys: ['f'], description: 'zoom to the selected span' },
    resetZoom: { keys: ['0'], description: 'show the whole time' },
    zoomIn: { keys: ['w'], description: 'zoom in' },
    zoomOut: { keys: ['s'], description: 'zoom out' },
    panLeft: { keys: ['a'], description: 'go to earlier times' },
    panRight: { keys: ['d'], description: 'go to later times' },
    onlyMatches: { keys: ['m'], description: 'show only matches' },
    conversation: { keys: ['r'], description: 'read what agents said and did, or see the spans' },
    times: { keys: ['t'], description: 'times as sent, or aligned with the parents' },
  },
} as const satisfies ShortcutTable;

type ShortcutGroups = typeof commonShortcuts & typeof viewShortcuts & typeof traceShortcuts;
export type ShortcutGroup = keyof ShortcutGroups;
export type ShortcutAction = { [Group in keyof ShortcutGroups]: keyof ShortcutGroups[Group] }[keyof ShortcutGroups];
/** Each handler receives the entry of `keys` that was pressed. */
export type ShortcutHandlers = Partial<Record<ShortcutAction, (keyChord: string) => void>>;

/** All shortcuts installed on this page, by group. */
export const shortcutGroups = new Map<string, Readonly<Record<string, Shortcut>>>();
const actionsByKey = new Map<string, ShortcutAction[]>();

/** Later entries take precedence. The top bar's fallback handlers are at the bottom. */
const handlerStack: { readonly current: ShortcutHandlers }[] = [];

/** Binds handlers to actions while the calling component is mounted. */
export function useShortcuts(handlers: ShortcutHandlers, { isFallback = false } = {}): void {
  const latestHandlers = useRef(handlers);
  latestHandlers.current = handlers;
  // Use a layout effect, because users can press keys before the first paint.
  useLayoutEffect(() => {
    if (isFallback) handlerStack.unshift(latestHandlers);
    else handlerStack.push(latestHandlers);
    return () => void handlerStack.splice(handlerStack.indexOf(latestHandlers), 1);
  }, []);
}

const rowsPerPage = 15;

/** Binds the list navigation shortcuts. `select` must clamp its argument to the existing rows. */
export function useRowShortcuts(
  selectedRow: number,
  select: (row: number) => void,
  extraHandlers: ShortcutHandlers,
): void {
  useShortcuts({
    nextRow: () => select(selectedRow + 1),
    previousRow: () => select(selectedRow - 1),
    pageDown: () => select(selectedRow + rowsPerPage),
    pageUp: () => select(selectedRow - rowsPerPage),
    first: () => select(0),
    last: () => select(Infinity),
    ...extraHandlers,
  });
}

/** Whether a mounted component currently handles the action. */
export const hasHandler = (action: string): boolean =>
  handlerStack.some(({ current }) => Object.hasOwn(current, action));

/** Runs the current handler of an action, for buttons that mirror a shortcut. */
export function triggerAction(action: ShortcutAction): void {
  handlerStack.findLast(({ current }) => Object.hasOwn(current, action))?.current[action]?.('');
}

export function installShortcuts(...tables: readonly ShortcutTable[]): void {
  for (const [name, group] of tables.flatMap((table) => Object.entries(table))) {
    shortcutGroups.set(name, { ...shortcutGroups.get(name), ...group });
    for (const [action, { keys }] of Object.entries(group))
      for (const key of keys) actionsByKey.set(key, [...(actionsByKey.get(key) ?? []), action as ShortcutAction]);
  }
  addEventListener('keydown', (event) => {
    if (event.defaultPrevented || event.altKey || event.isComposing) return;
    const hasModifier = event.ctrlKey || event.metaKey;
    const keyChord = hasModifier ? `Ctrl+${event.key}` : event.key;
    const { target } = event;
    if (target instanceof HTMLElement && isTextInput(target) && !hasModifier) {
      if (event.key === 'Escape') target.blur();
      return;
    }
    // Enter and Space belong to the focused button or link.
    if (
      target instanceof HTMLElement &&
      target.closest('a, button, summary') !== null &&
      /^(?:Enter| )$/.test(keyChord)
    )
      return;
    if (keyChord.length === 1 && !settings.value.singleKeys) return;
    const chords = event.shiftKey ? [`Shift+${keyChord}`, keyChord] : [keyChord];
    for (const handlers of handlerStack.toReversed())
      for (const chord of chords)
        for (const action of actionsByKey.get(chord) ?? []) {
          const handler = handlers.current[action];
          if (handler === undefined) continue;
          event.preventDefault();
          // After moving through a list, Enter must open the row rather than activate the last clicked button.
          if (target instanceof HTMLElement && target.matches('button, summary') && rowMoveActions.has(action))
            target.blur();
          handler(chord);
          return;
        }
  });
}

const rowMoveActions: ReadonlySet<ShortcutAction> = new Set([
  'nextRow',
  'previousRow',
  'first',
  'last',
  'pageDown',
  'pageUp',
]);

const isTextInput = (element: HTMLElement): boolean =>
  element.isContentEditable ||
  element.matches('textarea, select, input:not([type=checkbox], [type=radio], [type=button])');
