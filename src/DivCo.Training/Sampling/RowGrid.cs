using DivCo.Training.Data;

namespace DivCo.Training.Sampling;

/// <summary>
/// The axes along which the tensors of a row grow together, such as height and width, or time. Sizes are in cells. A cell is one value of the
/// coarsest tensor: a pixel of a small image and 4 x 4 of the large one, or a frame of a spectrogram and 256 values of its waveform.
/// </summary>
public sealed class RowGrid
{
    internal RowGrid(int[] crop, IReadOnlyList<GridTensor> tensors)
    {
        Crop = crop;
        Tensors = tensors;
    }

    /// <summary>The size of the training's rows.</summary>
    internal int[] Crop { get; }

    internal IReadOnlyList<GridTensor> Tensors { get; }

    /// <summary>Returns the grid of images [C, H, W]. Null unless their sizes are whole multiples of the smallest.</summary>
    public static RowGrid? ForImages(IEnumerable<TensorField> images) =>
        Create([.. images.Select(image => new GridTensor(image, Axes: [1, 2]))]);

    /// <summary>Returns the grid of sounds, whose last axis is the time. Null unless their lengths are whole multiples of the shortest.</summary>
    public static RowGrid? ForSounds(IEnumerable<TensorField> sounds) =>
        Create([.. sounds.Select(sound => new GridTensor(sound, Axes: [sound.Shape.Length - 1]))]);

    /// <summary>Returns the middle part of a row, in the training's size.</summary>
    /// <param name="leader">The tensor whose middle counts.</param>
    public DataRow CutToCrop(DataRow row, string leader) =>
        row with
        {
            Read = () => CutMiddle(row.Read(), leader, Crop),
        };

    /// <summary>Returns the axes along which some rows differ from those of the training. Null if there are none, or if they don't form one grid.</summary>
    /// <param name="others">The tensors of these rows.</param>
    internal static RowGrid? Infer(IEnumerable<TensorField> training, IEnumerable<TensorField> others)
    {
        var byName = others.ToLookup(field => field.Name, field => field.Shape);
        var tensors =
            from field in training
            let shapes = byName[field.Name].Where(shape => shape.Length == field.Shape.Length)
            let axes = Enumerable
                .Range(0, field.Shape.Length)
                .Where(axis => shapes.Any(shape => shape[axis] != field.Shape[axis]))
            select new GridTensor(field, [.. axes]);
        return Create([.. tensors.Where(tensor => tensor.Axes.Length > 0)]);
    }

    /// <summary>Returns null if a tensor doesn't lie on the grid.</summary>
    internal GridTensor? Find(string name) => Tensors.FirstOrDefault(tensor => tensor.Field.Name == name);

    /// <summary>Returns the smallest of the tensors that a sampler reads. Null if none of them lies on the grid.</summary>
    /// <remarks>A step without samples may read all of them, in <c>measure</c>.</remarks>
    internal GridTensor? FindInput(SampleProbe probe) =>
        Tensors
            .Where(tensor => probe.Outputs.Count == 0 || probe.Inputs.Contains(tensor.Field.Name))
            .MinBy(tensor => CountPixels(tensor, Crop));

    /// <summary>Returns the size of a row. The end of a tensor doesn't count if it's at most one cell longer than another one.</summary>
    /// <param name="leader">The tensor that decides if the others have unrelated sizes, as the images of two domains do.</param>
    internal int[] Measure(IEnumerable<RowTensor> row, string leader)
    {
        List<TensorField> fields = [.. row.Select(tensor => tensor.Field).Where(field => Find(field) is not null)];
        if (fields.Count == 0)
        {
            return Crop;
        }

        var size = Measure(fields.Find(field => field.Name == leader) ?? fields[0]);
        foreach (var other in fields.Where(field => DataRow.FindOtherDomain(field.Name) is null).Select(Measure))
        {
            if (size.Zip(other).All(sides => Math.Abs(sides.First - sides.Second) <= 1))
            {
                size = [.. size.Zip(other, Math.Min)];
            }
        }

        return size;
    }

    /// <summary>Returns the pixels, voxels or sound samples that the finest tensor of a row has.</summary>
    internal long CountPixels(int[] size) => Tensors.Max(tensor => CountPixels(tensor, size));

    /// <summary>Converts cells along each axis of the grid to values of a tensor, and rounds up.</summary>
    internal long[] Scale(GridTensor tensor, int[] cells) =>
        [.. cells.Select((count, axis) => ((count * tensor.GetSide(axis)) + Crop[axis] - 1) / Crop[axis])];

    /// <summary>Returns the form that a tensor has in a row of this size.</summary>
    internal TensorField Resize(GridTensor tensor, int[] size) =>
        tensor.Field with
        {
            Shape = tensor.Replace(tensor.Field.Shape, Scale(tensor, size)),
        };

    /// <summary>Returns the same window of each tensor on the grid, and the others as they are. Beyond its end, a tensor is mirrored.</summary>
    internal IReadOnlyList<RowTensor> Cut(IEnumerable<RowTensor> row, int[] start, int[] size) =>
        [.. row.Select(tensor => Cut(tensor, start, size))];

    /// <summary>Returns the middle part of a row. Along an axis that is too short, the part begins where the row does.</summary>
    /// <inheritdoc cref="Measure(IEnumerable{RowTensor}, string)" path="/param"/>
    internal IReadOnlyList<RowTensor> CutMiddle(IReadOnlyList<RowTensor> row, string leader, int[] size)
    {
        int[] start = [.. Measure(row, leader).Zip(size, (whole, part) => Math.Max(0, (whole - part + 1) / 2))];
        return Cut(row, start, size);
    }

    /// <inheritdoc cref="Cut(IEnumerable{RowTensor}, int[], int[])"/>
    internal RowTensor Cut(RowTensor whole, int[] start, int[] size)
    {
        if (Find(whole.Field) is not { } tensor)
        {
            return whole;
        }

        var shape = tensor.Replace(whole.Field.Shape, Scale(tensor, size));
        var origin = new long[shape.Length];
        var corner = tensor.Replace(origin, Scale(tensor, start));
        if (corner.SequenceEqual(origin) && shape.SequenceEqual(whole.Field.Shape))
        {
            return whole;
        }

        var part = RowTensor.CreateZeros(whole.Field with { Shape = shape });
        whole.CopyTo(part, corner, origin, shape);
        return part;
    }

    private static RowGrid? Create(List<GridTensor> tensors)
    {
        if (tensors.Count == 0 || tensors.Exists(tensor => tensor.Axes.Length != tensors[0].Axes.Length))
        {
            return null;
        }

        var sides = tensors[0].Axes.Select((_, axis) => tensors.ConvertAll(tensor => tensor.GetSide(axis))).ToList();
        var areMultiples = sides.TrueForAll(axis => axis.Min() > 0 && axis.TrueForAll(side => side % axis.Min() == 0));
        return areMultiples ? new([.. sides.Select(axis => (int)axis.Min())], tensors) : null;
    }

    private GridTensor? Find(TensorField field) =>
        Find(field.Name) is { } tensor && tensor.Field.Shape.Length == field.Shape.Length && field.Bytes > 0
            ? tensor
            : null;

    private int[] Measure(TensorField field)
    {
        var tensor = Find(field)!;
        return [.. tensor.Axes.Select((own, axis) => CountCells(field.Shape[own], axis))];

        int CountCells(long side, int axis) => (int)Math.Max(1, side * Crop[axis] / tensor.GetSide(axis));
    }

    private long CountPixels(GridTensor tensor, int[] size) =>
        Scale(tensor, size).Aggregate((product, side) => product * side);
}
