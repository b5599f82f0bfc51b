/**
 * The search box in the top bar. On every page it accepts a trace ID in any common format. A view that calls
 * `useSearchBox` receives all other input; by default, the box searches for traces.
 */
import './search-box.css';
import { signal } from '@preact/signals';
import { useEffect, useLayoutEffect, useRef } from 'preact/hooks';
import { extractTraceId } from '../../src/otlp/trace-id.ts';
import { navigate, formatUrl } from '../router.ts';
import { recordTypedQuery } from './saved-searches.ts';
import { SuggestionList, useSuggestions } from './suggestions.tsx';
import { typedId } from './value-search.ts';
import { ManualLink } from '../shared/manual-link.tsx';

export interface SearchBoxConfig {
  /** Placeholder and accessible label, in the imperative: `Find in this trace`. */
  readonly label: string;
  /** The value to show while the box is not focused. */
  readonly text: string;
  /** Whether the input is a query, which enables autocompletion. */
  readonly isQuery?: boolean;
  readonly onType?: (text: string) => void;
  readonly onEnter: (text: string) => void;
  /** Whether the view shows this text, which looks like a trace ID. If so, `onEnter` receives it. */
  readonly hasMatch?: (text: string) => Promise<boolean>;
}

const defaultConfig: SearchBoxConfig = {
  label: 'Search traces or paste a trace ID',
  text: '',
  isQuery: true,
  onEnter: (text) => navigate(formatUrl({ path: '/ui/', parameters: text === '' ? {} : { q: text } })),
};

const activeConfig = signal(defaultConfig);
const inputElement = signal<HTMLInputElement | null>(null);

/** Configures the search box while the calling view is mounted. */
export function useSearchBox(config: SearchBoxConfig): void {
  const { label, text, isQuery = false } = config;
  const latestConfig = useRef(config);
  latestConfig.current = config;
  useEffect(() => {
    activeConfig.value = {
      label,
      text,
      isQuery,
      onType: (typedText) => latestConfig.current.onType?.(typedText),
      onEnter: (typedText) => latestConfig.current.onEnter(typedText),
      hasMatch: async (typedText) => (await latestConfig.current.hasMatch?.(typedText)) === true,
    };
  }, [label, text, isQuery]);
  useEffect(() => () => void (activeConfig.value = defaultConfig), []);
}

export function focusSearchBox(): void {
  inputElement.peek()?.focus();
  inputElement.peek()?.select();
}

/** Returns null unless `text` contains a trace ID. Short numbers and words are treated as search terms. */
function parsePastedTraceId(text: string): string | null {
  return /^[^\s:=]{16,}$/.test(text.trim()) ? extractTraceId(text) : null;
}

async function submitText(text: string, { onEnter, hasMatch }: SearchBoxConfig): Promise<void> {
  const traceId = parsePastedTraceId(text);
  if (traceId === null || (await hasMatch?.(text)) === true) return onEnter(text);
  typedId.value = { traceId, text };
  navigate(`/ui/trace/${traceId}`);
}

export function SearchBox() {
  const { label, text, isQuery = false, onType } = activeConfig.value;
  const inputRef = useRef<HTMLInputElement>(null);
  useLayoutEffect(() => {
    inputElement.value = inputRef.current;
  }, []);
  // Do not overwrite the user's input while the box has focus.
  useEffect(() => {
    if (inputRef.current !== null && document.activeElement !== inputRef.current) inputRef.current.value = text;
  }, [text, label]);
  const suggestions = useSuggestions(() => inputRef.current, isQuery);
  return (
    <form
      class="box"
      role="search"
      onSubmit={(event) => {
        event.preventDefault();
        const typedText = inputRef.current?.value.trim() ?? '';
        inputRef.current?.blur();
        if (isQuery) recordTypedQuery(typedText);
        void submitText(typedText, activeConfig.peek());
      }}
    >
      <input
        ref={inputRef}
        type="text"
        name="q"
        autocomplete="off"
        spellcheck={false}
        aria-label={label}
        placeholder={label}
        {...(isQuery
          ? {
              role: 'combobox',
              'aria-autocomplete': 'list',
              'aria-controls': 'suggestions',
              'aria-expanded': suggestions.list.length > 0,
              'aria-activedescendant':
                suggestions.selectedIndex === -1 ? undefined : `suggestion-${suggestions.selectedIndex}`,
            }
          : {})}
        onInput={({ currentTarget }) => {
          onType?.(currentTarget.value);
          suggestions.refresh();
        }}
        onFocus={suggestions.refresh}
        onBlur={suggestions.close}
        onKeyDown={(event) => {
          if (suggestions.handleKey(event.key)) event.preventDefault();
        }}
      />
      <kbd aria-hidden="true">/</kbd>
      {isQuery ? (
        <ManualLink page="search" class="syntax-link" label="Query syntax">
          Syntax
        </ManualLink>
      ) : null}
      <SuggestionList {...suggestions} />
    </form>
  );
}
