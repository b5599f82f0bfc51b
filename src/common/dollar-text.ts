/** Money, for people and agents. */

/** `$1,204`, `$3.12`, `$0.0042` */
export function dollarText(dollars: number): string {
  if (dollars >= 99.995) return `$${`${Math.round(dollars)}`.replaceAll(/\B(?=(?:\d{3})+$)/g, ',')}`;
  // `toFixed` takes no more than 100, and nobody reads them.
  const digits = dollars > 0 ? Math.min(20, Math.max(2, 1 - Math.floor(Math.log10(dollars)))) : 0;
  return `$${dollars.toFixed(digits)}`;
}
