using System.Diagnostics;
using System.Text;
using System.Text.Json;
using DivCo.Api.V1;
using DivCo.Board;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Client;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;
using Markdig;
using Markdig.Syntax;
using Markdig.Syntax.Inlines;
using Microsoft.VisualBasic.FileIO;

namespace DivCo.Cli.Tests.Output;

/// <summary>Sends awkward text through each kind of output. test_awkward_text.py does that for the readers in Python.</summary>
public sealed class AwkwardTextTests
{
    private static readonly string[] _pieces =
    [
        .. "=+-@'\"\\,;:#$`*_~|&!?%<>[](){} \t\n\r\0\a\u007F\u0085\u009B\u00A0\u2019\u2028\u2029\u202E\uFEFF\uFFFF".Select(
            letter => $"{letter}"
        ),
        .. "a|1|1e3|no|null|Café|e\u0301|猫|🚀|\e[2J|<b>|&amp;|[a](b)|$(a)|---|https://example.org".Split('|'),
    ];

    private static readonly string[] _texts = CreateTexts();

    [Theory]
    [InlineData("lr: 1E-07", "lr: 1.0E-07")]
    [InlineData("lr: [-2E+20, 1.5E-07, 0.1]", "lr: [-2.0E+20, 1.5E-07, 0.1]")]
    [InlineData("lr: \"1E-07 1.0E-07\"", "lr: \"1E-07 1.0E-07\"")]
    public void A_number_with_an_exponent_gets_a_point_and_keeps_its_hash(string plain, string written)
    {
        Assert.Equal(written, YamlText.AddPoints(plain));
        Assert.Equal(plain, YamlText.Canonicalize(written));
    }

    [Fact]
    public void A_terminal_gets_no_control_character_and_a_value_stays_in_its_row()
    {
        foreach (var text in _texts)
        {
            using var screen = new StringWriter();
            var terminal = new Terminal(screen, screen, live: false);
            terminal.WriteTable("", ["first", text, "last"], (text, row => $"<{row}>"));
            Assert.Equal(7, screen.ToString().Count(letter => letter == '\n'));
            Assert.DoesNotContain('\n', ArgumentValue.Show(Value.ForString(text)));

            terminal.WriteInfo(text);
            terminal.WriteNotice(text);
            terminal.WriteError(text);
            terminal.WriteResult(text, text);
            terminal.CreateConsole().Write(Terminal.CreateText(text));
            using var forPython = JsonDocument.Parse(JsonOutput.Format(new(MessageKind.Warning, text)));
            screen.Write(forPython.RootElement.GetProperty("message").GetString());
            Assert.DoesNotMatch(@"[\x00-\x08\x0B-\x1F\x7F-\x9F\u202E]", screen.ToString());
        }
    }

    [Fact]
    public void A_terminal_shows_ordinary_text_as_it_is()
    {
        const string Text = "Café – “猫” 👩\u200D🚀";
        using var screen = new StringWriter();
        new Terminal(screen, screen, live: false).WriteInfo(Text);
        Assert.Equal($"{Text}\n", screen.ToString());
    }

    [Fact]
    public void A_reader_of_CSV_gets_each_text_back_and_no_cell_is_a_formula()
    {
        // This reader drops empty lines, even inside quotes.
        var texts = _texts.Select(text => text.Replace("\n", "a\na").Replace("\r", "a\ra")).ToList();
        var file = Encoding.UTF8.GetBytes(
            string.Concat(CsvText.WriteLines(["text", "number"], texts.Select(text => new object[] { text, -0.5 })))
        );
        Assert.Equal([0xEF, 0xBB, 0xBF], file[..3]);

        using var reader = new TextFieldParser(new MemoryStream(file)) { Delimiters = [","], TrimWhiteSpace = false };
        Assert.Equal(["text", "number"], reader.ReadFields()!);
        foreach (var text in texts)
        {
            var cells = reader.ReadFields()!;
            Assert.Contains(cells[0], new[] { text, $"'{text}" });
            Assert.True(
                cells[0].TrimStart() is not ['=' or '+' or '-' or '@', ..] || double.TryParse(text, out _),
                text
            );
            Assert.Equal("-0.5", cells[1]);
        }
    }

    [Fact]
    public void A_sweep_file_has_the_same_note_and_hashes_see_the_form_of_JSON()
    {
        foreach (var text in _texts.Append(""))
        {
            var file = SweepDocument.Write(new SweepSpec { Name = "a", Note = text });
            Assert.Equal(text, SweepFile.Parse("spec.yaml", file).Spec.Note);
            Assert.Equal(JsonSerializer.Serialize(text), YamlText.Canonicalize(YamlText.Quote(text)));
        }
    }

    [Fact]
    public void A_stored_spec_and_its_hash_stay_valid_whichever_escapes_it_has()
    {
        var words = ArgumentValue.ForTuple([Value.ForString("é🚀")]);
        var spec = new SweepSpec
        {
            Name = "a",
            Trial = new() { Arguments = { ["words"] = words } },
        };
        const string Escaped = @"\u00E9\uD83D\uDE80";
        var stored = SweepDocument.Write(spec).Replace(@"é\U0001F680", Escaped);

        Assert.Contains(Escaped, stored);
        Assert.True(SweepDocument.Matches(stored, spec));
        Assert.False(SweepDocument.Matches(stored.Replace("E9", "E8"), spec));
        Assert.Contains($"!tuple [\"{Escaped}\"]", TrialHash.CanonicalText(spec.Trial));
    }

    [Fact]
    public void Markdown_shows_each_text_as_plain_words_of_one_paragraph()
    {
        var likeGitHub = new MarkdownPipelineBuilder().UseEmphasisExtras().UseMathematics().UsePipeTables().Build();
        foreach (var text in _texts)
        {
            var page = Markdown.Parse($"Classes: {MarkdownText.Escape(text)}.", likeGitHub);
            var parts = Assert.IsType<ParagraphBlock>(Assert.Single(page)).Inline!;
            var shown = string.Concat(parts.Select(part => Assert.IsType<LiteralInline>(part).Content));
            Assert.Equal($"Classes: {HiddenCharacters.EscapeInLine(text)}.", shown);
        }
    }

    [Fact]
    public void A_shell_gets_each_word_of_a_command_that_was_copied_from_an_error()
    {
        var words = _texts.Where(text => !text.Contains('\0')).ToList();
        var command = HiddenCharacters.Reveal($"printf '%s\\0' {string.Join(' ', words.Select(ShellText.Quote))}");

        using var shell = Process.Start(
            new ProcessStartInfo("bash", ["-c", command]) { RedirectStandardOutput = true }
        )!;
        using var printed = new MemoryStream();
        shell.StandardOutput.BaseStream.CopyTo(printed);
        Assert.Equal(words, Encoding.UTF8.GetString(printed.ToArray()).Split('\0')[..^1]);
    }

    [Fact]
    public void Advice_quotes_a_path_with_a_space()
    {
        using var folder = new TemporaryFolder();
        var photos = Directory.CreateDirectory(Path.Combine(folder.Path, "my photos")).FullName;
        Assert.EndsWith($"divco init '{photos}'", Assert.Throws<ClientException>(() => SweepFile.Read(photos)).Message);
    }

    private static string[] CreateTexts()
    {
        var random = new Random(7);
        var mixed = Enumerable.Range(0, 300).Select(_ => string.Concat(random.GetItems(_pieces, random.Next(2, 7))));
        return [.. _pieces, "=1+1", .. mixed];
    }
}
