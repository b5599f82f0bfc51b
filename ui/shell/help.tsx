/** The help dialog: the active shortcuts from shortcuts.ts, and the user's settings. */
import { signal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { hasHandler, type ShortcutGroup, shortcutGroups } from '../shortcuts.ts';
import { updateSettings, settings } from '../settings.ts';
import { TimeZoneField } from '../shared/time-zone-field.tsx';
import type { UserSettings } from '../stored-settings.ts';

export const isHelpOpen = signal(false);

const groupNames: Readonly<Record<ShortcutGroup, string>> = {
  everywhere: 'General',
  lists: 'Lists',
  charts: 'Charts',
  map: 'Service map',
  trace: 'Traces',
  live: 'Live views',
};
const keyNames: Readonly<Record<string, string>> = {
  ArrowDown: '↓',
  ArrowUp: '↑',
  ArrowLeft: '←',
  'Shift+ArrowLeft': '⇧ ←',
  'Shift+ArrowRight': '⇧ →',
  'Shift+ArrowUp': '⇧ ↑',
  'Shift+ArrowDown': '⇧ ↓',
  ArrowRight: '→',
  Escape: 'Esc',
  ' ': 'Space',
};

/** `children` holds additional settings controls. The viewer for saved traces passes none. */
export function HelpDialog({ children }: { readonly children?: ComponentChildren }) {
  const dialog = useRef<HTMLDialogElement>(null);
  useEffect(() => {
    if (isHelpOpen.value) dialog.current?.showModal();
    else dialog.current?.close();
    // Undo the browser's scroll to the first input, which is below the shortcuts.
    dialog.current?.scrollTo(0, 0);
  }, [isHelpOpen.value]);
  if (!isHelpOpen.value) return null;
  const { theme, singleKeys } = settings.value;
  return (
    <dialog ref={dialog} class="help" aria-label="Shortcuts and settings" onClose={() => (isHelpOpen.value = false)}>
      {Array.from(shortcutGroups, ([group, shortcuts]) => {
        const activeShortcuts = Object.entries(shortcuts).filter(([action]) => hasHandler(action));
        return activeShortcuts.length === 0 ? null : (
          <div key={group}>
            <h2>{groupNames[group as ShortcutGroup]}</h2>
            <section>
              {activeShortcuts.map(([action, { keys, description }]) => (
                <div key={action}>
                  <span>
                    {keys.map((key) => (
                      <kbd key={key}>{keyNames[key] ?? key}</kbd>
                    ))}
                  </span>
                  <span>{description}</span>
                </div>
              ))}
            </section>
          </div>
        );
      })}
      <form method="dialog">
        <label>
          Theme{' '}
          <select
            value={theme}
            onChange={({ currentTarget }) => updateSettings({ theme: currentTarget.value as UserSettings['theme'] })}
          >
            <option value="system">System</option>
            <option value="light">Light</option>
            <option value="dark">Dark</option>
          </select>
        </label>
        <TimeZoneField />
        <label>
          <input
            type="checkbox"
            checked={singleKeys}
            onChange={({ currentTarget }) => updateSettings({ singleKeys: currentTarget.checked })}
          />{' '}
          Single-key shortcuts
        </label>
        {children}
        <button type="submit">Close</button>
      </form>
    </dialog>
  );
}
