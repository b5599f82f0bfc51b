/** The autocomplete list below the search box. Arrow keys select a suggestion, and Enter or Tab accepts it. */
import './suggestions.css';
import { useEffect, useRef, useState } from 'preact/hooks';
import { navigate } from '../router.ts';
import type { Suggestion } from './completion.ts';
import { getWordBeforeCaret, type PartialWord } from './query-syntax.ts';

export interface SuggestionState {
  readonly list: readonly Suggestion[];
  /** -1 if nothing is selected. */
  readonly selectedIndex: number;
  /** Must be called after the text or the caret position changes. */
  readonly refresh: () => void;
  readonly close: () => void;
  readonly accept: (index: number) => void;
  /** Returns true if the list consumed the key. */
  readonly handleKey: (key: string) => boolean;
}

const debounceMs = 90;

function isCaretInWord(input: HTMLInputElement | null): boolean {
  return input !== null && getWordBeforeCaret(input.value, input.selectionStart ?? 0).text !== '';
}

export function useSuggestions(getInput: () => HTMLInputElement | null, isEnabled: boolean): SuggestionState {
  const [list, setList] = useState<readonly Suggestion[]>([]);
  const [selectedIndex, setSelectedIndex] = useState(-1);
  const word = useRef<PartialWord>({ from: 0, text: '' });
  const debounceTimer = useRef<ReturnType<typeof setTimeout> | undefined>(undefined);
  const generation = useRef(0);
  /** Whether Tab was pressed before the suggestions arrived. */
  const isTabPending = useRef(false);
  const close = (): void => {
    generation.current += 1;
    clearTimeout(debounceTimer.current);
    debounceTimer.current = undefined;
    isTabPending.current = false;
    setList([]);
    setSelectedIndex(-1);
  };
  const refresh = (): void => {
    clearTimeout(debounceTimer.current);
    if (!isEnabled) return;
    generation.current += 1;
    isTabPending.current = false;
    const requestGeneration = generation.current;
    debounceTimer.current = setTimeout(() => {
      const input = getInput();
      if (input === null) return;
      const query = input.value;
      const currentWord = getWordBeforeCaret(query, input.selectionStart ?? query.length);
      // Suggestions are optional, so errors are ignored.
      void import('./completion.ts')
        .then(({ getSuggestions }) => getSuggestions(query, currentWord))
        .catch(() => [])
        .then((suggestions) => {
          if (requestGeneration !== generation.current) return;
          debounceTimer.current = undefined;
          word.current = currentWord;
          setList(suggestions);
          setSelectedIndex(-1);
          if (isTabPending.current) accept(0, suggestions);
          isTabPending.current = false;
        });
    }, debounceMs);
  };
  const accept = (index: number, candidates: readonly Suggestion[] = list): void => {
    const input = getInput();
    const suggestion = candidates[index];
    if (input === null || suggestion === undefined) return;
    if (suggestion.url !== undefined) {
      input.value = suggestion.text;
      input.blur();
      return navigate(suggestion.url);
    }
    const { from: start, text } = word.current;
    input.setRangeText(suggestion.text, start, start + text.length, 'end');
    input.focus();
    close();
    refresh();
  };
  const handleKey = (key: string): boolean => {
    if (key === 'Tab' && debounceTimer.current !== undefined && isCaretInWord(getInput())) {
      isTabPending.current = true;
      return true;
    }
    if (list.length === 0) return false;
    if (key === 'ArrowDown') setSelectedIndex(((selectedIndex + 2) % (list.length + 1)) - 1);
    else if (key === 'ArrowUp') setSelectedIndex(((selectedIndex + 1 + list.length) % (list.length + 1)) - 1);
    // With no selection and no partial word, Tab moves the focus as usual.
    else if (key === 'Tab' && (selectedIndex !== -1 || word.current.text !== '')) accept(Math.max(0, selectedIndex));
    else if (key === 'Enter' && selectedIndex !== -1) accept(selectedIndex);
    else if (key === 'Escape') close();
    else return false;
    return true;
  };
  useEffect(() => close, [isEnabled]);
  return { list, selectedIndex, refresh, close, accept, handleKey };
}

export function SuggestionList({ list, selectedIndex, accept }: SuggestionState) {
  if (list.length === 0) return null;
  return (
    <div id="suggestions" role="listbox" aria-label="Suggestions">
      {list.map(({ text, description }, index) => (
        <div
          key={index}
          id={`suggestion-${index}`}
          role="option"
          tabIndex={-1}
          aria-selected={index === selectedIndex}
          // Keep the focus in the search box.
          onMouseDown={(event) => {
            event.preventDefault();
            accept(index);
          }}
        >
          <code>{text.trim()}</code>
          <span class="quiet">{description}</span>
        </div>
      ))}
    </div>
  );
}
