/** A name and its value in a description list. */
import type { ComponentChildren } from 'preact';

export function DetailRow({ name, children }: { readonly name: string; readonly children: ComponentChildren }) {
  return (
    <div>
      <dt>{name}</dt>
      <dd>{children}</dd>
    </div>
  );
}
