/**
 * Recognizes a value that is evidently a list of numbers or IDs, for a deletion that would otherwise match nothing. Real
 * values have the same separators, as in `Ada Lovelace`, `+49 171 2345678` or `auth0|12`, so the items must look alike.
 */

/** Includes the commas, semicolons and bars of East Asian keyboards. A leading plus belongs to a phone number. */
const separatorPattern = /(?:\s+(?:and|or|\+)\s|[\s,;|&\uff0c\uff1b\uff5c\u3001]|(?<=\w)\+)+/i;

/** Random IDs, such as UUIDs, have only their length in common. */
const minRandomIdLength = 8;

export const isIdentifier = (item: string): boolean => /^[\w.+-]*[\d@][\w.@+-]*$/.test(item);

/** Returns the items, or null if `text` may be a single value. */
export function splitIdentifierList(text: string): string[] | null {
  const items = text.split(separatorPattern).filter((item) => item !== '');
  if (items.length < 2 || !items.every(isIdentifier) || isPhoneNumber(text)) return null;
  return new Set(items.map(describeShape)).size === 1 || hasRandomIds(items) ? items : null;
}

const describeShape = (item: string): string => (item.includes('@') ? '@' : item.replaceAll(/\d+/g, '0'));

const hasRandomIds = (items: readonly string[]): boolean =>
  items.every(({ length }) => length >= minRandomIdLength && length === items[0]?.length);

/** A national number has a trunk prefix, as in `0171 2345678`, or short groups and a longer one, as in `415 555 2671`. */
const isPhoneNumber = (text: string): boolean =>
  /^0\d{1,4}(?: ?\d){6,10}$|^(?:\d{1,3} ){1,2}(?:\d{3,4} )?\d{4}$/.test(text) && !/^0\d+(?: 0\d+)+$/.test(text);
