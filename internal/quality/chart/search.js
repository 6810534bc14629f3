for (const choices of document.querySelectorAll(".choices")) {
  const box = Object.assign(document.createElement("input"), { type: "search", placeholder: "Find a series by its key", ariaLabel: "Find a series by its key" });
  const labels = [...choices.querySelectorAll(":scope > label")];
  const split = (text) => text.toLowerCase().split(/[\s,=]+/).filter(Boolean);
  const spaced = (text) => ` ${split(text).join(" ")} `;
  box.addEventListener("input", () => {
    for (const label of labels) label.hidden = !split(box.value).every((word) => spaced(label.textContent).includes(word));
    const found = labels.filter((label) => !label.hidden);
    const best = found.find((label) => spaced(label.textContent).includes(spaced(box.value))) ?? found[0];
    for (const label of labels) label.control.checked = label === best;
  });
  choices.before(box);
}
