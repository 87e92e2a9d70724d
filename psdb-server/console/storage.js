// Values that survive a reload. If the browser's storage is full or forbidden, a value lasts as
// long as the page.

/** @param {() => Storage} storage */
function store(storage) {
  /** @type {Map<string, string | null>} */
  const unstored = new Map();

  return {
    /** @param {string} key */
    get(key) {
      try {
        return unstored.has(key) ? (unstored.get(key) ?? null) : storage().getItem(`psdb.${key}`);
      } catch {
        return null;
      }
    },

    /**
     * @param {string} key
     * @param {string | null} value null removes it
     */
    set(key, value) {
      try {
        storage().removeItem(`psdb.${key}`);
        if (value !== null) storage().setItem(`psdb.${key}`, value);
        unstored.delete(key);
      } catch {
        unstored.set(key, value);
      }
    },
  };
}

export const thisTab = store(() => sessionStorage);
export const allTabs = store(() => localStorage);
