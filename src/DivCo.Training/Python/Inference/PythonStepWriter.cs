using System.Text;
using DivCo.Protocol;
using DivCo.Training.Data;
using DivCo.Training.Pictures;
using DivCo.Training.Sampling;

namespace DivCo.Training.Python;

/// <summary>
/// Writes the samples of a user's step, with a folder for each tensor and an overview picture. Images get the format of the training images,
/// sounds become WAV files, strings text files, and other tensors become NumPy arrays. It never replaces a file.
/// </summary>
/// <param name="outputs">Names of the samples to write.</param>
/// <param name="draws">Number of samples for each row.</param>
public sealed class PythonStepWriter(PythonStepSampler step, IReadOnlyList<string> outputs, int draws)
{
    /// <summary>Makes the samples instead of the step, if rows have other sizes than in the training.</summary>
    public Sampler? Tiled { get; init; }

    /// <summary>Number of sounds so far that had values outside [-1, 1], which their files can't hold.</summary>
    public int ClippedSounds { get; private set; }

    /// <summary>Writes all files, and returns their number without the picture. After a cancellation, the files so far are complete.</summary>
    /// <param name="progress">Gets the activity, and the share of it that is done.</param>
    public long Write(IReadOnlyList<DataRow> rows, ulong seed, string folder, Action<string, double> progress)
    {
        var picture = new SamplePicture(step.Config, step.Probe.SampleRates, rows, step.Probe.Fps);
        var request = new SampleRequest(seed, SampleRequest.Shown) { Names = outputs };
        var files = 0L;
        var wanted =
            from draw in Enumerable.Range(0, draws)
            from row in rows.Index()
            select new Draw(row.Item, row.Index, draw);
        var position = 0L;
        foreach (var sample in (Tiled ?? step).Sample(wanted, request))
        {
            progress("generating samples", (double)position / rows.Count / draws);
            var (draw, row) = Math.DivRem(position++, rows.Count);
            files += WriteSample(sample, rows[(int)row], draw, folder);
            picture.AddDraw((int)row, sample.Tensors, sample.Strings);
        }

        ResultFile.Create(Path.Combine(folder, $"{ResultNames.Grid}.png"), picture.EncodePng());
        return files;
    }

    private int WriteSample(SampleResult sample, DataRow row, long draw, string folder)
    {
        var digits = $"{draw}".PadLeft(Math.Max(4, $"{draws - 1}".Length), '0');
        var name = draws == 1 ? row.Name : $"{row.Name}-{digits}";
        foreach (var tensor in sample.Tensors)
        {
            var (ending, bytes) = Encode(tensor);
            ResultFile.Create(FolderBounds.Resolve(folder, $"{tensor.Field.Name}/{name}{ending}"), bytes);
        }

        var strings = sample.Strings.Where(one => one.IsSample).ToList();
        foreach (var one in strings)
        {
            ResultFile.Create(
                FolderBounds.Resolve(folder, $"{one.Name}/{name}.txt"),
                Encoding.UTF8.GetBytes(one.Value)
            );
        }

        return sample.Tensors.Count + strings.Count;
    }

    private (string Ending, byte[] Bytes) Encode(RowTensor tensor)
    {
        var shape = tensor.Field.Shape;
        if (InputImages.FindFormat(tensor.Field, step.Config) is { } format)
        {
            var image = Pixels.FromValues(tensor.ToFloats(), new((int)shape[1], (int)shape[2]), format);
            return (".png", ResultFile.EncodePng(image));
        }

        if (Sound.Find(tensor, step.Probe.SampleRates) is { } sound)
        {
            ClippedSounds += Array.TrueForAll(sound.Values, value => Math.Abs(value) <= 1) ? 0 : 1;
            return (WavFile.Ending, WavFile.Encode(sound));
        }

        return (".npy", ResultFile.EncodeArray(tensor.Field.IsInteger ? "i8" : "f4", shape, tensor.Bytes));
    }
}
