/** The parts of a menu of saved searches or charts. */
import type { ComponentChildren } from 'preact';
import { MenuItem } from './menu.tsx';

interface SavedItemProps {
  readonly name: string;
  readonly title?: string;
  /** Replaces the name in the menu. */
  readonly children?: ComponentChildren;
  readonly onOpen: () => void;
  /** Absent for an item of the team, which only its settings file can remove. */
  readonly onRemove?: () => void;
}

export function SavedItem({ name, title = name, children, onOpen, onRemove }: SavedItemProps) {
  return (
    <div class="saved-search">
      <MenuItem onSelect={onOpen}>
        <span class="truncate" title={title}>
          {children ?? name}
        </span>
      </MenuItem>
      {onRemove === undefined ? (
        <span class="badge">Team</span>
      ) : (
        <button class="ghost icon" aria-label={`Remove ${name}`} onClick={onRemove}>
          ✕
        </button>
      )}
    </div>
  );
}

/** Returns the value of the form's only input, and resets the form. */
export function consumeFormInput(event: Event): string {
  event.preventDefault();
  const form = event.currentTarget as HTMLFormElement;
  const text = form.querySelector('input')?.value.trim() ?? '';
  form.reset();
  return text;
}
