using System.Text;
using System.Text.RegularExpressions;

namespace DivCo.Architecture.Tests;

/// <summary>The native libraries of the build. <c>tests/wheel/run rhel</c> also runs them with the libraries of RHEL 9.</summary>
public sealed partial class TorchNativeTests
{
    [Theory]
    [InlineData("libLibTorchSharp.so")]
    [InlineData("libSkiaSharp.so")]
    public void A_library_needs_no_symbol_versions_that_RHEL_9_lacks(string library)
    {
        Dictionary<string, Version> newest = new()
        {
            ["GLIBC"] = new(2, 34),
            ["GLIBCXX"] = new(3, 4, 29),
            ["CXXABI"] = new(1, 3, 13),
        };
        var needed = SymbolVersion()
            .Matches(File.ReadAllText(Repository.PathOf($"artifacts/divco/{library}"), Encoding.Latin1));
        Assert.NotEmpty(needed);
        Assert.DoesNotContain(needed, one => Version.Parse(one.Groups[2].Value) > newest[one.Groups[1].Value]);
    }

    [GeneratedRegex(@"\0(GLIBC|GLIBCXX|CXXABI)_([0-9.]+)(?=\0)")]
    private static partial Regex SymbolVersion();
}
