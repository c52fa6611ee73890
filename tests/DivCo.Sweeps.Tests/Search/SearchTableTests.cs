using System.Globalization;
using System.Runtime.CompilerServices;
using DivCo.Sweeps.Search;

namespace DivCo.Sweeps.Tests.Search;

/// <summary>
/// Generator for the table in this folder's README, which compares every search method with Optuna on every
/// problem. A row takes a minute or two. Existing rows stay as they are. To measure a row again, delete it first.
/// </summary>
public sealed class SearchTableTests
{
    private const int Seeds = 10;
    private const string End = "<!-- end of the rows that SearchTableTests makes -->";

    /// <summary>
    /// The columns for our own methods. Each column shows the regret after the given numbers
    /// of trials. There is no column for gp, because auto uses gp for up to 60 results.
    /// </summary>
    private static readonly (string Method, int[] Budgets)[] _own =
    [
        ("auto", [50, 200]),
        ("tpe", [50, 200]),
        ("quasi_random", [50, 200]),
        ("random", [50, 200]),
    ];

    private static readonly (string Method, int[] Budgets)[] _others =
    [
        ("tpe", [50, 200]),
        ("gp", [50]),
        ("random", [50, 200]),
    ];

    [Fact(Explicit = true)]
    public async Task The_page_has_the_figures_of_every_method()
    {
        var page = FindPage();
        foreach (var problem in SearchProblem.All)
        {
            var text = await File.ReadAllTextAsync(page, TestContext.Current.CancellationToken);
            if (!text.Contains($"| {problem.Name} |", StringComparison.Ordinal))
            {
                var row =
                    $"| {problem.Name} | {string.Join(" | ", _own.Select(column => Own(problem, column)).Concat(_others.Select(column => Other(problem, column))))} |\n";
                await File.WriteAllTextAsync(
                    page,
                    text.Replace(End, row + End, StringComparison.Ordinal),
                    TestContext.Current.CancellationToken
                );
            }
        }
    }

    private static string Own(SearchProblem problem, (string Method, int[] Budgets) column)
    {
        var regrets = new double[Seeds][];
        Parallel.For(0, Seeds, seed =>
            regrets[seed] = problem.Search(
                SearchMethods.Get(column.Method).Method,
                (ulong)seed,
                atOnce: 1,
                column.Budgets
            )
        );
        return string.Join(
            " / ",
            column.Budgets.Select((_, i) => Show(regrets.Select(regret => regret[i]).Order().ElementAt(Seeds / 2)))
        );
    }

    private static string Other(SearchProblem problem, (string Method, int[] Budgets) column) =>
        string.Join(
            " / ",
            column.Budgets.Select(budget =>
                SearchAnchors.Median(column.Method, problem.Name, budget) is { } median ? Show(median) : "-"
            )
        );

    private static string Show(double regret) =>
        regret.ToString(Math.Abs(regret) >= 0.1 ? "0.00" : "G2", CultureInfo.InvariantCulture);

    private static string FindPage([CallerFilePath] string path = "") =>
        Path.Combine(Path.GetDirectoryName(path)!, "README.md");
}
