using DivCo.Protocol;
using DivCo.Training.Data;

namespace DivCo.Training.Export;

/// <summary>
/// Writes the samples of a user's step, with a folder for each tensor and an overview picture. Images get the format of the training images, and
/// other tensors become NumPy arrays. It never replaces a file.
/// </summary>
/// <param name="outputs">Names of the samples to write.</param>
/// <param name="draws">Number of samples for each row.</param>
public sealed class StepWriter(TrainedStep step, IReadOnlyList<string> outputs, int draws)
{
    /// <summary>Writes all files, and returns their number without the picture. After a cancellation, the files so far are complete.</summary>
    /// <param name="series">Lists of rows. All lists get the same random numbers.</param>
    public long Write(IReadOnlyList<IReadOnlyList<StepRow>> series, string folder)
    {
        var shown = step.ReadForPicture(series.SelectMany(rows => rows));
        var request = new SampleRequest { Kept = SampleRequest.All, Names = outputs };
        var files = 0L;
        var earlierRows = 0;
        foreach (var rows in series)
        {
            var position = 0L;
            foreach (var sample in step.Sample(rows, (long)rows.Count * draws, request))
            {
                var (draw, row) = Math.DivRem(position++, rows.Count);
                files += WriteSample(sample.Tensors, rows[(int)row], draw, folder);
                if (earlierRows + row < shown.Count && draw < StepPicture.MostDraws)
                {
                    shown[earlierRows + (int)row].Draws.Add(sample.Tensors);
                }
            }

            earlierRows += rows.Count;
        }

        ImageWriter.Create(Path.Combine(folder, $"{ImageWriter.Grid}.png"), StepPicture.Encode(shown, step.IsImage));
        return files;
    }

    private int WriteSample(IReadOnlyList<RowTensor> tensors, StepRow row, long draw, string folder)
    {
        var digits = $"{draw}".PadLeft(Math.Max(4, $"{draws - 1}".Length), '0');
        var name = draws == 1 ? row.Name : $"{row.Name}-{digits}";
        foreach (var tensor in tensors)
        {
            var (ending, bytes) = Encode(tensor);
            ImageWriter.Create(FolderBounds.Resolve(folder, $"{tensor.Field.Name}/{name}{ending}"), bytes);
        }

        return tensors.Count;
    }

    private (string Ending, byte[] Bytes) Encode(RowTensor tensor)
    {
        var shape = tensor.Field.Shape;
        if (TrainedStep.FindFormat(tensor.Field, step.Config) is { } format)
        {
            return ResultFile.Encode(Pixels.FromValues(tensor.ToFloats(), new((int)shape[1], (int)shape[2]), format));
        }

        return (".npy", ResultFile.EncodeArray(tensor.Field.IsInteger ? "i8" : "f4", shape, tensor.Bytes));
    }
}
