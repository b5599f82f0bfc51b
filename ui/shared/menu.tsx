/** A dropdown menu. It closes on Escape or on a click outside it. */
import './menu.css';
import type { ComponentChildren } from 'preact';
import { useEffect, useRef } from 'preact/hooks';

interface MenuProps {
  readonly label: string;
  readonly onOpen?: () => void;
  readonly children: ComponentChildren;
}

export function Menu({ label, onOpen, children }: MenuProps) {
  const menuRef = useRef<HTMLDetailsElement>(null);
  useEffect(() => {
    const controller = new AbortController();
    document.addEventListener(
      'pointerdown',
      ({ target }) => {
        if (target instanceof Node && menuRef.current?.contains(target) === false) closeMenu(menuRef.current);
      },
      controller,
    );
    document.addEventListener(
      'keydown',
      (event) => {
        if (event.key !== 'Escape' || menuRef.current?.open !== true) return;
        event.preventDefault();
        closeMenu(menuRef.current);
        menuRef.current.querySelector('summary')?.focus();
      },
      controller,
    );
    return () => controller.abort();
  }, []);
  return (
    <details ref={menuRef} class="menu" onToggle={({ currentTarget }) => currentTarget.open && onOpen?.()}>
      <summary class="button" onClick={toggleMenu}>
        {label}
      </summary>
      <div>{children}</div>
    </details>
  );
}

/** Opens the menu synchronously and focuses its text field, so that the next key does not trigger a shortcut. */
function toggleMenu(event: Event): void {
  event.preventDefault();
  const menu = (event.currentTarget as Element).closest('details');
  if (menu?.toggleAttribute('open') === true) menu.querySelector<HTMLElement>('input[type=text]')?.focus();
}

interface MenuItemProps {
  readonly onSelect: () => void;
  readonly isDestructive?: boolean;
  readonly children: ComponentChildren;
}

/** An action in a menu. Selecting it closes the menu and returns the focus to the menu's button. */
export function MenuItem({ onSelect, isDestructive = false, children }: MenuItemProps) {
  return (
    <button
      class={isDestructive ? 'menu-item danger' : 'menu-item'}
      onClick={({ currentTarget }) => {
        closeMenu(currentTarget);
        currentTarget.closest('details')?.querySelector('summary')?.focus();
        onSelect();
      }}
    >
      {children}
    </button>
  );
}

/** Closes the menu that contains `element`. */
export const closeMenu = (element: Element): void => element.closest('details')?.removeAttribute('open');
