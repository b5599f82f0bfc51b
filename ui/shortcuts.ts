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
    focusSearch: { keys: ['/', 'Ctrl+k'], description: 'Focus the search box' },
    copyLink: { keys: ['y'], description: 'Copy a link to this view' },
    zone: { keys: ['u'], description: 'Toggle UTC and local time' },
    help: { keys: ['?'], description: 'Show shortcuts and settings' },
    back: { keys: ['Escape'], description: 'Close or go back' },
  },
  lists: {
    nextRow: { keys: ['j', 'ArrowDown'], description: 'Next row' },
    previousRow: { keys: ['k', 'ArrowUp'], description: 'Previous row' },
    first: { keys: ['Home'], description: 'First row' },
    last: { keys: ['End'], description: 'Last row' },
    pageDown: { keys: ['PageDown'], description: 'Next page' },
    pageUp: { keys: ['PageUp'], description: 'Previous page' },
    open: { keys: ['Enter'], description: 'Open the row' },
    expand: { keys: ['l', 'ArrowRight'], description: 'Expand, or go to the first child' },
    collapse: { keys: ['h', 'ArrowLeft'], description: 'Collapse, or go to the parent' },
    mark: { keys: ['x'], description: 'Mark for comparison' },
    preview: { keys: [' '], description: 'Toggle the preview' },
    chart: { keys: ['c'], description: 'Focus the chart (arrows move, Shift selects)' },
    singleSpans: { keys: ['s'], description: 'Toggle traces and spans' },
    groupBy: { keys: ['g'], description: 'Group by an attribute' },
    why: { keys: ['w'], description: 'Compare attributes' },
  },
} as const satisfies ShortcutTable;

export const viewShortcuts = {
  everywhere: {
    view: { keys: ['1', '2', '3', '4', '5', '6', '7', '8', '9'], description: 'Switch pages' },
  },
  charts: {
    earlier: { keys: ['h', 'ArrowLeft'], description: 'Move the cursor earlier' },
    later: { keys: ['l', 'ArrowRight'], description: 'Move the cursor later' },
    widen: { keys: ['Shift+ArrowLeft', 'Shift+ArrowRight'], description: 'Extend or shrink the selection' },
  },
  map: {
    moveLeft: { keys: ['h', 'ArrowLeft'], description: 'Go to an incoming call, then its caller' },
    moveRight: { keys: ['l', 'ArrowRight'], description: 'Go to an outgoing call, then its target' },
    addHop: { keys: ['+', '='], description: 'Add a hop, or zoom in on the full map' },
    removeHop: { keys: ['-'], description: 'Remove a hop, or zoom out on the full map' },
    zoomMapIn: { keys: ['w'], description: 'Zoom in' },
    zoomMapOut: { keys: ['s'], description: 'Zoom out' },
    fitMap: { keys: ['0'], description: 'Fit the map to the screen' },
    moveMap: {
      keys: ['Shift+ArrowLeft', 'Shift+ArrowRight', 'Shift+ArrowUp', 'Shift+ArrowDown'],
      description: 'Pan the map',
    },
    table: { keys: ['t', 'T'], description: 'Toggle map and table' },
  },
  live: {
    pause: { keys: [' '], description: 'Pause or resume' },
    resume: { keys: ['r'], description: 'Refresh or resume' },
    transferLeadership: { keys: ['L'], description: 'Transfer leadership to the selected node' },
  },
  trace: {
    flame: { keys: ['v'], description: 'Toggle the flame graph' },
    events: { keys: ['o'], description: 'Toggle the list of events and log records' },
    compare: { keys: ['b'], description: 'Compare with the median trace, or two marked traces' },
    previousTrace: { keys: ['['], description: 'Previous trace of this operation' },
    nextTrace: { keys: [']'], description: 'Next trace of this operation' },
  },
} as const satisfies ShortcutTable;

export const traceShortcuts = {
  trace: {
    nextMatch: { keys: ['n'], description: 'Next match' },
    previousMatch: { keys: ['N'], description: 'Previous match' },
    selectNextError: { keys: ['e'], description: 'Root cause, then next error' },
    previousError: { keys: ['E'], description: 'Previous error' },
    criticalPath: { keys: ['c'], description: 'Toggle the critical path' },
    groups: { keys: ['g'], description: 'Toggle grouping of repeated calls' },
    expandAll: { keys: ['*'], description: 'Toggle expanding all spans' },
    fit: { keys: ['f'], description: 'Zoom to the selected span' },
    resetZoom: { keys: ['0'], description: 'Reset zoom' },
    zoomIn: { keys: ['w'], description: 'Zoom in' },
    zoomOut: { keys: ['s'], description: 'Zoom out' },
    panLeft: { keys: ['a'], description: 'Pan left' },
    panRight: { keys: ['d'], description: 'Pan right' },
    onlyMatches: { keys: ['m'], description: 'Show only matches' },
    conversation: { keys: ['r'], description: 'Toggle the conversation' },
    times: { keys: ['t'], description: 'Toggle clock skew adjustment' },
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
