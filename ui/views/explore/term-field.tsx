/** Edits a list of terms, such as grouping keys: a chip for each, and a combobox that adds another. */
import { useEffect, useRef, useState } from 'preact/hooks';
import type { Suggestion } from '../../search-box/completion.ts';

interface TermFieldProps {
  readonly id: string;
  readonly label: string;
  readonly placeholder: string;
  readonly terms: readonly string[];
  readonly maxTerms: number;
  /** Shown if nothing matches the typed text. */
  readonly hint: string;
  readonly suggest: (typedText: string) => readonly Suggestion[];
  readonly onChange: (terms: readonly string[]) => void;
}

export function TermField({ id, label, placeholder, terms, maxTerms, hint, suggest, onChange }: TermFieldProps) {
  const [typedText, setTypedText] = useState('');
  const [isOpen, setIsOpen] = useState(false);
  const [selectedIndex, setSelectedIndex] = useState(0);
  const listRef = useRef<HTMLDivElement>(null);
  const isFull = terms.length >= maxTerms;
  const options = isOpen && !isFull ? suggest(typedText.trim()) : [];
  useEffect(() => {
    listRef.current?.children[selectedIndex]?.scrollIntoView({ block: 'nearest' });
  }, [selectedIndex]);
  const reset = (text: string, shouldOpen: boolean): void => {
    setTypedText(text);
    setIsOpen(shouldOpen);
    setSelectedIndex(0);
  };
  const accept = ({ text }: Suggestion): void => {
    if (!terms.includes(text)) onChange([...terms, text]);
    reset('', false);
  };
  const handleKey = (event: KeyboardEvent): void => {
    const { key } = event;
    const option = options[selectedIndex];
    if (event.isComposing) return;
    if (key === 'ArrowDown' && !isOpen) setIsOpen(true);
    else if (key === 'ArrowDown') setSelectedIndex((selectedIndex + 1) % Math.max(1, options.length));
    else if (key === 'ArrowUp') setSelectedIndex(Math.max(0, selectedIndex - 1));
    else if (key === 'Enter' && option !== undefined) accept(option);
    else if (key === 'Backspace' && typedText === '' && terms.length > 0 && !event.repeat) onChange(terms.slice(0, -1));
    else return;
    event.preventDefault();
  };
  return (
    <div class="explore-field">
      <label htmlFor={id}>{label}</label>
      <div class="term-box">
        {terms.map((term) => (
          <TermChip key={term} text={term} onRemove={() => onChange(terms.filter((other) => other !== term))} />
        ))}
        <input
          id={id}
          type="text"
          role="combobox"
          autocomplete="off"
          autocapitalize="off"
          spellcheck={false}
          placeholder={terms.length === 0 ? placeholder : isFull ? '' : 'Add…'}
          value={typedText}
          aria-autocomplete="list"
          aria-controls={`${id}-options`}
          aria-expanded={options.length > 0}
          aria-activedescendant={options.length > 0 ? `${id}-${selectedIndex}` : undefined}
          onInput={({ currentTarget }) => reset(currentTarget.value, true)}
          onFocus={() => setIsOpen(true)}
          onClick={() => setIsOpen(true)}
          onBlur={() => reset('', false)}
          onKeyDown={handleKey}
        />
        {options.length > 0 ? (
          <div
            ref={listRef}
            id={`${id}-options`}
            class="term-options"
            role="listbox"
            aria-label="Suggestions"
            tabIndex={-1}
            // Keep the focus in the input.
            onMouseDown={(event) => event.preventDefault()}
          >
            {options.map((option, index) => (
              <div
                key={option.text}
                id={`${id}-${index}`}
                role="option"
                tabIndex={-1}
                aria-selected={index === selectedIndex}
                onMouseDown={() => accept(option)}
              >
                <code class="truncate">{option.text}</code>
                <span class="quiet">{terms.includes(option.text) ? 'Added' : option.description}</span>
              </div>
            ))}
          </div>
        ) : isOpen ? (
          <p class="term-options quiet" role="status">
            {isFull ? `The limit is ${maxTerms}. Remove one to add another.` : hint}
          </p>
        ) : null}
      </div>
    </div>
  );
}

export function TermChip({ text, onRemove }: { readonly text: string; readonly onRemove: () => void }) {
  return (
    <span class="term-chip">
      <code class="truncate" title={text}>
        {text}
      </code>
      <button type="button" class="bare" aria-label={`Remove ${text}`} onClick={onRemove}>
        ×
      </button>
    </span>
  );
}
