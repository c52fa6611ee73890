using System.Text;
using DivCo.Api.V1;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Formats;
using DivCo.Submit.Spec;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cli.Tests.Spec;

/// <summary>Sweep files in the forms that editors and other tools write.</summary>
public sealed class SweepTextTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    public void Dispose() => _folder.Dispose();

    public static TheoryData<Encoding> Encodings() =>
        [
            new UTF8Encoding(true),
            new UnicodeEncoding(false, true),
            new UnicodeEncoding(true, true),
            new UnicodeEncoding(false, false),
            Encoding.UTF32,
        ];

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

    [Theory]
    [InlineData("\n", "\r\n")]
    [InlineData("\n", "\r")]
    [InlineData("\n", "  \n")]
    [InlineData("\n", "\n\n")]
    [InlineData(": ", ":   ")]
    [InlineData("{name: fashion-tau}", "{name: fashion-tau, note: null, tags: ~}")]
    [InlineData("{name: fashion-tau}", "\n  name: fashion-tau\n  note:")]
    public void Other_line_ends_spaces_and_empty_metadata_give_the_same_sweep(string usual, string other)
    {
        Assert.Contains(usual, SweepFileTests.Valid);
        var file = SweepFile.Parse("f", SweepFileTests.Valid.Replace(usual, other));
        Assert.Empty(file.Errors);
        Assert.Equal(SweepFile.Parse("f", SweepFileTests.Valid).Spec, file.Spec);
    }

    [Theory]
    [InlineData("apiVersion", "APIVersion", "did you mean apiVersion")]
    [InlineData("kind: Sweep", "kind: sweep", "expected Sweep")]
    [InlineData("  trial:", "  Trial:", "did you mean trial")]
    public void Another_letter_case_is_named(string usual, string other, string message)
    {
        var file = SweepFile.Parse("f", SweepFileTests.Valid.Replace(usual, other));
        Assert.Contains(file.Errors, error => error.Description.Contains(message));
    }

    [Theory]
    [InlineData("", 4000, 10)]
    [InlineData("", 1, 900_000)]
    [InlineData("parameters:", 4000, 10)]
    [InlineData("parameters:", 1, 900_000)]
    [Trait("speed", "slow")]
    public void A_file_of_another_kind_gets_a_short_answer(string group, int keys, int letters)
    {
        var entries = Enumerable.Range(0, keys).Select(key => $"\n    ? w{$"{key}".PadLeft(letters, 'w')}\n    : [1]");
        var text =
            $"apiVersion: divco/v1\nkind: Sweep\nmetadata: {{name: x}}\nspec:\n  {group}{string.Concat(entries)}";
        using var screen = new StringWriter();
        var terminal = new Terminal(screen, screen, live: false);

        SpecInput.WriteFindings(SweepFile.Parse("f", text), terminal);

        Assert.InRange(terminal.ErrorMessages.Count, 1, SweepLimits.MaxErrors);
        Assert.InRange(screen.ToString().Length, 1, 10_000);
    }

    [Fact]
    public void A_spec_that_no_file_could_hold_is_refused()
    {
        var note = new string('a', SweepLimits.MaxNoteLength + 1);
        var file = SweepFile.Parse(
            "f",
            SweepFileTests.Valid.Replace("{name: fashion-tau}", $"{{name: x, note: {note}}}")
        );
        Assert.Equal(("metadata.note", 3), (Assert.Single(file.Errors).Field, file.Errors[0].Place.Line));

        var values = Enumerable.Range(0, 200).Select(_ => Value.ForString(note));
        var spec = new SweepSpec { Name = "x", Parameters = { ["arguments.prompt"] = new() { Values = { values } } } };
        Assert.Mentions(Assert.Single(SizeRules.Check(spec)).Description, $"{SweepLimits.MaxSpecBytes}");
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
