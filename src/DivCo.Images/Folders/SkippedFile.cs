namespace DivCo.Images.Folders;

/// <summary>A file that can't be used, and the reason.</summary>
/// <param name="Number">Position of its image or pair among all those of the split.</param>
internal sealed record SkippedFile(int Number, string Name, string Fault)
{
    public override string ToString() => $"{Name} {Fault}";
}
