using System.Text;
using DivCo.Formats;

namespace DivCo.Cli.Output;

/// <summary>A writer that names control characters instead of passing them on, so that no user's text can control a terminal.</summary>
internal sealed class EscapingWriter(TextWriter target) : TextWriter
{
    public override Encoding Encoding => target.Encoding;

    public override void Write(char value) => Write(value.ToString());

    public override void Write(char[] buffer, int index, int count) => Write(new string(buffer, index, count));

    public override void Write(string? value) => target.Write(HiddenCharacters.Escape(value ?? ""));

    public override void WriteLine(string? value) => target.WriteLine(HiddenCharacters.Escape(value ?? ""));

    public override void Flush() => target.Flush();
}
