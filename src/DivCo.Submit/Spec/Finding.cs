using DivCo.Cli.Output;

namespace DivCo.Cli.Spec;

/// <summary>An error or a warning at a place in a sweep's settings.</summary>
/// <param name="Field">Empty if the finding is about no single field.</param>
internal sealed record Finding(Place Place, string Field, string Description)
{
    /// <param name="file">Path of the sweep file.</param>
    public Message ToMessage(string file, MessageKind kind)
    {
        var message = new Message(kind, Description) { Field = Field.Length == 0 ? null : Field };
        return Place.Kind == PlaceKind.File
            ? message with
            {
                File = file,
                Line = Place.Line,
                Column = Place.Column,
            }
            : message;
    }
}
