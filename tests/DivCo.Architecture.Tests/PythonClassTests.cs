using System.Text.RegularExpressions;

namespace DivCo.Architecture.Tests;

/// <summary>The tests in tests/python only run if a test in C# names their class, or runs their whole file.</summary>
public sealed partial class PythonClassTests
{
    [Fact]
    public void Every_class_of_Python_tests_is_run()
    {
        var sources = Repository
            .Files("tests")
            .Where(path => path.EndsWith("Tests.cs", StringComparison.Ordinal))
            .Select(path => File.ReadAllText(Repository.PathOf(path)))
            .ToList();

        var forgotten =
            from path in Directory.GetFiles(Repository.PathOf("tests/python"), "test_*.py")
            let file = Path.GetFileName(path)
            let callers = string.Concat(sources.Where(text => text.Contains($"\"{file}\"", StringComparison.Ordinal)))
            where !callers.Contains($"\"{file}\");", StringComparison.Ordinal)
            from name in ListTestClasses(File.ReadAllText(path))
            where !callers.Contains($"\"{name}\"", StringComparison.Ordinal)
            select $"{file}: {name}";
        Assert.Empty(forgotten);
    }

    /// <summary>Lists the classes that have or inherit tests, without the base classes of others.</summary>
    private static IEnumerable<string> ListTestClasses(string source)
    {
        var withTests = new HashSet<string>();
        var allBases = new HashSet<string>();
        foreach (var match in PythonClass().Matches(source).AsEnumerable())
        {
            var bases = match.Groups["bases"].Value.Split(", ");
            allBases.UnionWith(bases);
            if (withTests.Overlaps(bases) || match.Value.Contains("\n    def test_", StringComparison.Ordinal))
            {
                withTests.Add(match.Groups["name"].Value);
            }
        }

        return withTests.Except(allBases);
    }

    /// <summary>Matches a class at the top level, up to the next class.</summary>
    [GeneratedRegex(
        @"^class (?<name>\w+)(\((?<bases>[^)]*)\))?:.*?(?=^class |\z)",
        RegexOptions.Multiline | RegexOptions.Singleline
    )]
    private static partial Regex PythonClass();
}
