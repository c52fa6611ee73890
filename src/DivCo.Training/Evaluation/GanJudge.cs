using DivCo.Protocol;
using DivCo.Training.Data;
using DivCo.Training.Evaluation.FeatureNets;
using DivCo.Training.Evaluation.Metrics;
using DivCo.Training.Export;
using DivCo.Training.Tasks;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Evaluation;

/// <summary>
/// The default metric of DivCo's own step: see <see cref="ImageDistance"/>. The real images and the conditions depend only on the data set, and one
/// thread computes everything in fixed batches. So the same weights always get the same values.
/// </summary>
public sealed class GanJudge : IDisposable
{
    /// <inheritdoc cref="ImageDistance.Samples"/>
    public const int Samples = ImageDistance.Samples;

    private const int MostReal = 2 * Samples;

    /// <summary>More classes would get too few real images each to be recognised.</summary>
    private const int MostClasses = 32;

    private static readonly DatasetMemo<Reference[]> _references = new();

    private readonly Dataset _training;
    private readonly ImageDescriber _describer;
    private readonly CancellationToken _abort;

    /// <param name="heldOut">The test split. Null to use the training images.</param>
    /// <exception cref="EvaluationException">The program's file with the network is missing or damaged.</exception>
    public GanJudge(Dataset training, Dataset? heldOut, CancellationToken abort)
    {
        _training = training;
        _abort = abort;
        var isEnough =
            heldOut is not null
            && RealImages.Targets(heldOut).All(images => images.Count >= ImageDistance.LeastHeldOut);
        Data = isEnough ? heldOut! : training;
        _describer = new ImageDescriber(training, training.Channels, training.ImageSize);
    }

    /// <summary>Returns an image for each sample, [samples, C, H, W]. All have the same direction of translation.</summary>
    private delegate Tensor Generate(Sample[] samples);

    /// <summary>The split that provides the conditions and the real images.</summary>
    internal Dataset Data { get; }

    /// <summary>Computes the metrics of a model. With seed 0, they are those of its checkpoint.</summary>
    public MetricSet Judge(TrainedModel model, ulong seed) => Judge(model.Task, model.Task.State, seed);

    /// <summary>Computes the metrics of training images instead of generated ones. If they don't fit the conditions, there is only their realism.</summary>
    public MetricSet JudgeReal(ulong seed)
    {
        var all = Judge(RealImages.CreateStandIns(_training, Data, Data.Conditions, seed));
        var meaningful = RealImages.StandInsFitConditions(Data)
            ? all.Metrics.Where(metric => metric.Key != MetricNames.CopiedShare)
            : all.Metrics.Where(metric => metric.Key == MetricNames.RealismGap);
        return all with { Metrics = meaningful.ToDictionary() };
    }

    public void Dispose() => _describer.Dispose();

    /// <param name="state">The task's state, or a copy of it.</param>
    internal MetricSet Judge(GanTask task, IReadOnlyList<FlatTensors> state, ulong seed)
    {
        var stream = new PhiloxStream(seed, StreamPurpose.EvaluationLatent);
        return Compare(samples =>
        {
            var latents = new HostTensor<float>(samples.Length, task.LatentDim);
            var inputs = new HostTensor<float>([samples.Length, .. Data.ConditionShape]);
            var length = inputs.Values.Length / samples.Length;
            foreach (var (row, sample) in samples.Index())
            {
                var latent = latents.Values.Slice(row * task.LatentDim, task.LatentDim);
                LatentAugmentation.DrawNormals(stream, time: 1, sample.Condition, sample.Number, latent);
                Data.CopyCondition(sample.Condition, inputs.Values.Slice(row * length, length));
            }

            var isFromB = RealImages.TargetOf(Data, samples[0].Condition) == 1;
            return task.Device.Evaluate(() =>
                task.GenerateEach(state, task.Device.Upload(inputs), latents.Tensor, isFromB)
            );
        });
    }

    /// <summary>Computes the metrics of images that no generator makes.</summary>
    internal MetricSet Judge(StandIn images) =>
        Compare(samples =>
            RealImages.Upload(ComputeDevice.Cpu, Data, [.. Enumerable.Range(0, samples.Length)], (row, chw) =>
                images(samples[row].Condition, samples[row].Number, chw)
            )
        );

    private MetricSet Compare(Generate generate)
    {
        var references = _references.GetOrCompute(Data, key: "", ReadReferences, _abort);
        var real = Array.ConvertAll(references, reference => reference.Images);

        // The inputs of translations into one domain are the real images of the other one.
        var samples = Enumerable.Reverse(references).Select(one => one.Spread(Samples / real.Length)).ToArray();
        var sources = Array.ConvertAll(samples, group => Array.ConvertAll(group, sample => sample.Source));
        var generated = Array.ConvertAll(samples, group => Describe(group, batch => generate(batch)));
        var fit = Data switch
        {
            LabelledImages labelled => ImageDistance.MeasureLabelFit(
                generated[0],
                Array.ConvertAll(samples[0], sample => labelled.GetVector(sample.Condition)),
                real[0],
                Array.ConvertAll(references[0].Conditions, labelled.GetVector)
            ),
            ImagePairs => ImageDistance.MeasureTargetFit(generated[0], sources[0]),
            _ => ImageDistance.MeasureDomainFit(generated, sources, real),
        };
        var metrics = ImageDistance.Report(
            ImageDistance.Average([.. generated.Zip(real, ImageDistance.MeasureRealism)]),
            fit
        );

        // For the input of a training pair, a copy of its target is the right answer.
        var mayCopy = Data is ImagePairs && Data == _training;
        if (
            !mayCopy
            && TrainingCopies.Measure([.. generated.SelectMany(group => group)], _training, _abort) is { } share
        )
        {
            metrics[MetricNames.CopiedShare] = share;
        }

        var against = CountText.Format(
            real.Sum(images => images.Length),
            Data == _training ? "training image" : "test image"
        );
        return new MetricSet(_describer.Name, $"{against}, with {Samples} samples", metrics);
    }

    /// <summary>Chooses and describes real images for each entry of <see cref="RealImages.Targets"/>.</summary>
    private Reference[] ReadReferences()
    {
        var targets = RealImages.Targets(Data);
        return [.. targets.Select(Read)];

        Reference Read(RealImages images, int target)
        {
            var indices =
                Data is LabelledImages
                    ? new StepRows(Data).ChooseByClass(MostReal, MostClasses)
                    : RealImages.Choose(images.Count, MostReal / targets.Count, seed: 0);
            var conditions = Data switch
            {
                LabelledImages labelled => Array.ConvertAll(indices, labelled.Label),
                ImageDomains domains when target == 0 => Array.ConvertAll(indices, index => domains.CountA + index),
                _ => indices,
            };
            return new(
                Describe(indices, batch => RealImages.Upload(ComputeDevice.Cpu, Data, batch, images.Copy)),
                conditions
            );
        }
    }

    private ImageDescription[] Describe<T>(T[] items, Func<T[], Tensor> getImages)
    {
        List<ImageDescription> all = [];
        foreach (var batch in items.Chunk(_describer.Rows))
        {
            _abort.ThrowIfCancellationRequested();
            using var scope = NewDisposeScope();
            all.AddRange(_describer.Describe(getImages(batch)));
        }

        return [.. all];
    }

    /// <summary>An image to generate.</summary>
    /// <param name="Number">Index of its latent, among those of the condition.</param>
    /// <param name="Source">The real image that the condition comes from.</param>
    private sealed record Sample(int Condition, int Number, ImageDescription Source);

    /// <summary>Real images, each with the condition that it provides: its label, its pair, or itself as an input.</summary>
    private sealed record Reference(ImageDescription[] Images, int[] Conditions)
    {
        /// <summary>Spreads samples evenly over the images.</summary>
        public Sample[] Spread(int count) =>
            [
                .. from sample in Enumerable.Range(0, count)
                let image = sample * Images.Length / count
                group image by Conditions[image] into images
                from one in images.Index()
                select new Sample(images.Key, one.Index, Images[one.Item]),
            ];
    }
}
