using System.Text;
using DivCo.Cli.Spec;

namespace DivCo.Cli.Tests.Spec;

/// <summary>Sweep files in the forms that editors and other tools write.</summary>
public sealed class SweepTextTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    public void Dispose() => _folder.Dispose();

    public static TheoryData<Encoding> Encodings() =>
        [new UTF8Encoding(true), new UnicodeEncoding(false, true), new UnicodeEncoding(true, true)];

    [Theory]
    [MemberData(nameof(Encodings), DisableDiscoveryEnumeration = true)]
    public void A_byte_order_mark_is_no_part_of_the_text(Encoding encoding)
    {
        var path = Path.Combine(_folder, "sweep.yaml");
        foreach (var start in (string[])["", "# my photos\n"])
        {
            File.WriteAllText(path, start + SweepFileTests.Valid, encoding);
            var file = SweepFile.Read(path);
            Assert.Empty(file.Errors);
            Assert.Equal("fashion-tau", file.Spec.Name);
        }
    }

    [Fact]
    public void Anchors_and_merge_keys_stand_for_what_they_name()
    {
        var file = SweepFile.Parse(
            "f",
            """
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: x}
            spec:
              parameters:
                lambda_contra: &weight {distribution: log_uniform, min: 0.1, max: 10}
                lambda_ms: *weight
                lambda_z: {<<: *weight, max: 5}
            """
        );
        Assert.Empty(file.Errors);
        Assert.Equal(file.Spec.Parameters["lambda_contra"], file.Spec.Parameters["lambda_ms"]);
        var changed = file.Spec.Parameters["lambda_z"];
        Assert.Equal(("log_uniform", 0.1, 5), (changed.Distribution, changed.Min, changed.Max));
    }

    /// <summary>Each line repeats the previous one ten times. Fully expanded, the last one would have a billion values.</summary>
    [Fact]
    public void A_small_file_cannot_become_a_large_tree()
    {
        var lines = Enumerable
            .Range(1, 9)
            .Select(i => $"a{i}: &a{i} [{string.Join(", ", Enumerable.Repeat($"*a{i - 1}", 10))}]");
        var findings = new List<Finding>();
        Assert.Null(YamlReader.Read($"a0: &a0 x\n{string.Join('\n', lines)}", findings));
        Assert.Contains("too large", Assert.Single(findings).Description, StringComparison.Ordinal);
        var deep = Enumerable.Range(1, 40).Select(i => $"a{i}: &a{i} [*a{i - 1}]");
        Assert.Null(YamlReader.Read($"a0: &a0 x\n{string.Join('\n', deep)}", findings));
    }
}
