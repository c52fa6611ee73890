using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Tests;

/// <summary>Writes the tables of <see cref="CallAdvice"/> as Python, in the layout that Ruff gives them.</summary>
internal static class PythonAdvice
{
    private const int LineLength = 120;

    public static string Generate() =>
        $$""""
            """The keywords that `divco.run` knows besides its own, and its advice for those of other tools.

            tests/generate writes this file from CallAdvice.cs in src/DivCo.Sweeps. Don't edit it.
            """

            LOOP_SETTINGS = (
            {{string.Join('\n', CallAdvice.ListLoopSettings().Select(name => $"    {Quote(name)},"))}}
            )

            ADVICE = {
            {{FormatEntries(CallAdvice.ForAll)}}
            }

            LOOP_ADVICE = {
            {{FormatEntries(CallAdvice.ForLoops)}}
            }

            """";

    private static string FormatEntries(IEnumerable<CallAdvice> table) =>
        string.Join('\n', table.SelectMany(advice => advice.ListKeywords(), FormatEntry));

    private static string FormatEntry(CallAdvice advice, string keyword)
    {
        var line = $"    {Quote(keyword)}: {Quote(advice.Text)},";
        return line.Length <= LineLength ? line : $"    {Quote(keyword)}: (\n        {Quote(advice.Text)}\n    ),";
    }

    private static string Quote(string text) => text.Contains('"') ? $"'{text}'" : $"\"{text}\"";
}
