namespace DivCo.Children;

/// <summary>A part of a step's data as a whole, such as all examples of its validation.</summary>
/// <param name="Name">Its name in a message.</param>
/// <param name="Content">A digest of all of it. Null if reading it takes too long, or fails.</param>
/// <param name="Stamp">A digest that is only equal for an equal content, such as one of its files' sizes and times. Null if there is none.</param>
public sealed record DataPart(string Name, string? Content, string? Stamp)
{
    /// <summary>Returns true if both are known to be equal, and false if they are known to differ. Otherwise null.</summary>
    public bool? IsLike(DataPart? other)
    {
        if (Content is not null && other?.Content is not null)
        {
            return Content == other.Content;
        }

        return Stamp is not null && Stamp == other?.Stamp ? true : null;
    }

    public Observation ToObservation() => new(ObservationKind.Rows, Name, $"{Content} {Stamp}");
}
