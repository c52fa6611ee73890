# TorchScript functions that replace operators of libtorch in exported networks.
# Each takes the arguments of its operator, and its results differ only
# by rounding. TorchScript identifies types by numbers: 4 is int64, 6 is float32, and 11 is bool.
# A function may only call those above it.

# Attention for which the caller provides the dropout mask. Unlike libtorch's kernels, it has a second derivative.


def dropping_attention(
    kept: Optional[Tensor],
    query: Tensor,
    key: Tensor,
    value: Tensor,
    attn_mask: Optional[Tensor] = None,
    dropout_p: float = 0.0,
    is_causal: bool = False,
    scale: Optional[float] = None,
    enable_gqa: bool = False,
) -> Tensor:
    if enable_gqa:
        key = torch.repeat_interleave(key, query.size(-3) // key.size(-3), -3)
        value = torch.repeat_interleave(value, query.size(-3) // value.size(-3), -3)
    factor = float(query.size(-1)) ** -0.5
    if scale is not None:
        factor = scale
    scores = torch.matmul(query, torch.transpose(key, -2, -1)) * factor
    if is_causal:
        scores = torch.masked_fill(scores, torch.triu(torch.ones_like(scores), 1) > 0, -float("inf"))
    if attn_mask is not None:
        if attn_mask.dtype == 11:
            scores = torch.masked_fill(scores, torch.logical_not(attn_mask), -float("inf"))
        else:
            scores = scores + attn_mask
    weights = torch.softmax(scores, -1)
    if kept is not None:
        weights = weights * kept.to(weights.dtype)
    return torch.matmul(weights, value)


# This kernel has no second derivative either.


def hardsigmoid_for_r1(input: Tensor) -> Tensor:
    return torch.clamp(input / 6.0 + 0.5, 0.0, 1.0)


# cuDNN's recurrent layers have no second derivative, and print a warning in each call.
# These follow the documentation of nn.LSTM and nn.GRU.


def recurrent(
    x: Tensor, hx: List[Tensor], params: List[Tensor], has_biases: bool, layers: int, directions: int, time: int
) -> Tuple[Tensor, Tensor, Tensor]:
    count = len(params) // (layers * directions)
    hs: List[Tensor] = []
    cs: List[Tensor] = []
    for layer in range(layers):
        outputs: List[Tensor] = []
        for direction in range(directions):
            n = layer * directions + direction
            w, h, c = params[n * count : (n + 1) * count], hx[0][n], hx[-1][n]
            steps = torch.unbind(torch.linear(x, w[0], w[2] if has_biases else None), time)
            for i in range(len(steps)):
                t = len(steps) - 1 - i if direction == 1 else i
                carried = torch.linear(h, w[1], w[3] if has_biases else None)
                if len(hx) == 2:
                    gates = torch.chunk(steps[t] + carried, 4, -1)
                    c = torch.sigmoid(gates[1]) * c + torch.sigmoid(gates[0]) * torch.tanh(gates[2])
                    h = torch.sigmoid(gates[3]) * torch.tanh(c)
                    h = torch.linear(h, w[-1]) if count % 2 == 1 else h
                else:
                    a, b = torch.chunk(steps[t], 3, -1), torch.chunk(carried, 3, -1)
                    fresh = torch.tanh(a[2] + torch.sigmoid(a[0] + b[0]) * b[2])
                    h = fresh + torch.sigmoid(a[1] + b[1]) * (h - fresh)
                steps[t] = h
            outputs.append(torch.stack(steps, time))
            hs.append(h)
            cs.append(c)
        x = torch.cat(outputs, -1)
    return x, torch.stack(hs), torch.stack(cs)


def lstm_on_gpu(
    input: Tensor,
    hx: List[Tensor],
    params: List[Tensor],
    has_biases: bool,
    num_layers: int,
    dropout: float,
    train: bool,
    bidirectional: bool,
    batch_first: bool,
) -> Tuple[Tensor, Tensor, Tensor]:
    return recurrent(input, hx, params, has_biases, num_layers, 1 + int(bidirectional), int(batch_first))


def gru_on_gpu(
    input: Tensor,
    hx: Tensor,
    params: List[Tensor],
    has_biases: bool,
    num_layers: int,
    dropout: float,
    train: bool,
    bidirectional: bool,
    batch_first: bool,
) -> Tuple[Tensor, Tensor]:
    output, h, _ = recurrent(input, [hx], params, has_biases, num_layers, 1 + int(bidirectional), int(batch_first))
    return output, h


# Operators whose kernels add numbers in a varying order on GPUs.


def padded(x: Tensor, dim: int, before: int, after: int, mirrors: bool) -> Tensor:
    size, left, right = x.size(dim), max(before, 0), max(after, 0)
    if mirrors:
        first = [torch.flip(torch.narrow(x, dim, 1, left), [dim])]
        last = [torch.flip(torch.narrow(x, dim, size - 1 - right, right), [dim])]
    else:
        first = [torch.narrow(x, dim, 0, 1)] * left
        last = [torch.narrow(x, dim, size - 1, 1)] * right
    x = torch.cat(first + [x] + last, dim)
    if before < 0 or after < 0:
        x = torch.narrow(x, dim, left - before, size + before + after).contiguous()
    return x


def pad_on_gpu(input: Tensor, pad: List[int], mode: str = "constant", value: Optional[float] = None) -> Tensor:
    x = input
    if mode == "reflect" or mode == "replicate":
        for i in range(len(pad) // 2):
            x = padded(x, -1 - i, pad[2 * i], pad[2 * i + 1], mode == "reflect")
    else:
        x = torch.pad(input, pad, mode, value)
    return x


def reflection_pad1d_on_gpu(input: Tensor, padding: List[int]) -> Tensor:
    return pad_on_gpu(input, padding, "reflect")


def reflection_pad2d_on_gpu(input: Tensor, padding: List[int]) -> Tensor:
    return pad_on_gpu(input, padding, "reflect")


def reflection_pad3d_on_gpu(input: Tensor, padding: List[int]) -> Tensor:
    return pad_on_gpu(input, padding, "reflect")


def replication_pad1d_on_gpu(input: Tensor, padding: List[int]) -> Tensor:
    return pad_on_gpu(input, padding, "replicate")


def replication_pad2d_on_gpu(input: Tensor, padding: List[int]) -> Tensor:
    return pad_on_gpu(input, padding, "replicate")


def replication_pad3d_on_gpu(input: Tensor, padding: List[int]) -> Tensor:
    return pad_on_gpu(input, padding, "replicate")


def along(x: Tensor, dim: int, weights: Tensor) -> Tensor:
    return torch.transpose(torch.matmul(torch.transpose(x, dim, -1), torch.t(weights).to(x.dtype)), dim, -1)


def means(size: int, count: int, x: Tensor) -> Tensor:
    place = torch.arange(size, device=x.device)
    first = torch.arange(count, device=x.device) * size
    start = torch.floor_divide(first, count).unsqueeze(1)
    end = torch.floor_divide(first + size + count - 1, count).unsqueeze(1)
    inside = torch.logical_and(place >= start, place < end)
    return inside.to(6) / (end - start)


def adaptive_avg_pool2d_on_gpu(input: Tensor, output_size: List[int]) -> Tensor:
    height, width = input.size(-2), input.size(-1)
    rows, columns = output_size[0], output_size[1]
    if height % rows == 0 and width % columns == 0:
        x = torch.avg_pool2d(input, [height // rows, width // columns])
    else:
        x = along(along(input, -2, means(height, rows, input)), -1, means(width, columns, input))
    return x


def adaptive_max_pool2d_on_gpu(input: Tensor, output_size: List[int]) -> Tuple[Tensor, Tensor]:
    height, width = input.size(-2), input.size(-1)
    rows, columns = output_size[0], output_size[1]
    values: List[Tensor] = []
    places: List[Tensor] = []
    for i in range(rows):
        top, bottom = i * height // rows, ((i + 1) * height + rows - 1) // rows
        for j in range(columns):
            left, right = j * width // columns, ((j + 1) * width + columns - 1) // columns
            window = torch.narrow(torch.narrow(input, -2, top, bottom - top), -1, left, right - left)
            value, place = torch.max(torch.flatten(window, -2), -1)
            values.append(value)
            row = torch.floor_divide(place, right - left)
            places.append(place + row * (width - right + left) + top * width + left)
    sizes = input.size()[:-2] + [rows, columns]
    return torch.stack(values, -1).view(sizes), torch.stack(places, -1).view(sizes)


def adaptive_avg_pool1d_on_gpu(input: Tensor, output_size: List[int]) -> Tensor:
    return adaptive_avg_pool2d_on_gpu(input.unsqueeze(-2), [1, output_size[0]]).squeeze(-2)


def adaptive_max_pool1d_on_gpu(input: Tensor, output_size: List[int]) -> Tuple[Tensor, Tensor]:
    values, places = adaptive_max_pool2d_on_gpu(input.unsqueeze(-2), [1, output_size[0]])
    return values.squeeze(-2), places.squeeze(-2)


# Volumes are pooled in two passes: first each slice, and then along the depth.


def as_volume(columns: Tensor, slices: Tensor, input: Tensor) -> Tensor:
    return columns.reshape(input.size()[:-3] + [columns.size(1)] + slices.size()[-2:])


def for_three_axes(sizes: Optional[List[int]], otherwise: List[int]) -> List[int]:
    if sizes is not None and len(sizes) > 0:
        otherwise = sizes
    return otherwise * (3 // len(otherwise))


def avg_pool3d_on_gpu(
    input: Tensor,
    kernel_size: List[int],
    stride: Optional[List[int]] = None,
    padding: Optional[List[int]] = None,
    ceil_mode: bool = False,
    count_include_pad: bool = True,
    divisor_override: Optional[int] = None,
) -> Tensor:
    kernel = for_three_axes(kernel_size, [1])
    steps = for_three_axes(stride, kernel)
    pads = for_three_axes(padding, [0])
    slices = torch.avg_pool2d(
        input.flatten(0, -4), kernel[1:], steps[1:], pads[1:], ceil_mode, count_include_pad, divisor_override
    )
    divisor = None if divisor_override is None else 1
    columns = torch.avg_pool2d(
        slices.flatten(2), [kernel[0], 1], [steps[0], 1], [pads[0], 0], ceil_mode, count_include_pad, divisor
    )
    return as_volume(columns, slices, input)


def max_pool3d_on_gpu(
    input: Tensor,
    kernel_size: List[int],
    stride: Optional[List[int]] = None,
    padding: Optional[List[int]] = None,
    dilation: Optional[List[int]] = None,
    ceil_mode: bool = False,
) -> Tensor:
    kernel = for_three_axes(kernel_size, [1])
    steps = for_three_axes(stride, kernel)
    pads = for_three_axes(padding, [0])
    gaps = for_three_axes(dilation, [1])
    slices = torch.max_pool2d(input.flatten(0, -4), kernel[1:], steps[1:], pads[1:], gaps[1:], ceil_mode)
    columns = torch.max_pool2d(slices.flatten(2), [kernel[0], 1], [steps[0], 1], [pads[0], 0], [gaps[0], 1], ceil_mode)
    return as_volume(columns, slices, input)


def adaptive_avg_pool3d_on_gpu(input: Tensor, output_size: List[int]) -> Tensor:
    slices = adaptive_avg_pool2d_on_gpu(input.flatten(0, -4), output_size[1:])
    columns = along(slices.flatten(2), 1, means(input.size(-3), output_size[0], input))
    return as_volume(columns, slices, input)


def adaptive_max_pool3d_on_gpu(input: Tensor, output_size: List[int]) -> Tuple[Tensor, Tensor]:
    slices, places = adaptive_max_pool2d_on_gpu(input, output_size[1:])
    values, depths = adaptive_max_pool1d_on_gpu(slices.transpose(-3, -1), output_size[:1])
    depths = depths.transpose(-3, -1)
    return values.transpose(-3, -1), torch.gather(places, -3, depths) + depths * (input.size(-2) * input.size(-1))


# The kernel of Keys (1981), with a = -0.75, for distances up to 2.


def cubic_weight(distance: Tensor) -> Tensor:
    inner = ((1.25 * distance - 2.25) * distance) * distance + 1.0
    outer = ((-0.75 * distance + 3.75) * distance - 6.0) * distance + 3.0
    return torch.where(distance <= 1.0, inner, outer)


def interpolation(size: int, count: int, scale: float, align: bool, cubic: bool, x: Tensor) -> Tensor:
    place = torch.arange(size, device=x.device, dtype=6)
    at = torch.arange(count, device=x.device, dtype=6)
    if align:
        at = at * (float(size - 1) / float(max(count - 1, 1)))
    else:
        step = float(size) / float(count)
        if scale > 0.0:
            step = 1.0 / scale
        at = (at + 0.5) * step - 0.5
    if cubic:
        first = torch.floor(at)
        weights = torch.zeros([count, size], device=x.device)
        for tap in range(-1, 3):
            weight = cubic_weight(torch.abs(at - (first + tap))).unsqueeze(1)
            column = torch.clamp(first + tap, 0, size - 1).unsqueeze(1)
            weights = weights + weight * (column == place).to(6)
    else:
        at = torch.clamp(at, 0, size - 1).unsqueeze(1)
        weights = torch.clamp(1.0 - torch.abs(at - place), min=0.0)
    return weights


# Only the backward passes of these kernels vary. So they can compute their own weights, by resizing an identity matrix.


def antialiasing(size: int, count: int, scale: float, align: bool, cubic: bool, x: Tensor) -> Tensor:
    identity = torch.eye(size, device=x.device, dtype=6).view([1, 1, size, size])
    if cubic:
        weights = torch._upsample_bicubic2d_aa(identity, [size, count], align, None, scale)
    else:
        weights = torch._upsample_bilinear2d_aa(identity, [size, count], align, None, scale)
    return torch.t(weights[0, 0])


def resized(
    x: Tensor, sizes: Optional[List[int]], scales: List[float], align: bool, cubic: bool, antialias: bool = False
) -> Tensor:
    for i in range(len(scales)):
        dim = i - len(scales)
        count = int(float(x.size(dim)) * scales[i])
        if sizes is not None:
            count = sizes[i]
        if antialias:
            x = along(x, dim, antialiasing(x.size(dim), count, scales[i], align, cubic, x))
        else:
            x = along(x, dim, interpolation(x.size(dim), count, scales[i], align, cubic, x))
    return x


def number(scale: Optional[float]) -> float:
    known = 0.0
    if scale is not None:
        known = scale
    return known


def upsample_linear1d_on_gpu(
    input: Tensor, output_size: List[int], align_corners: bool, scales: Optional[float] = None
) -> Tensor:
    return resized(input, output_size, [number(scales)], align_corners, False)


def upsample_bilinear2d_on_gpu(
    input: Tensor,
    output_size: List[int],
    align_corners: bool,
    scales_h: Optional[float] = None,
    scales_w: Optional[float] = None,
) -> Tensor:
    return resized(input, output_size, [number(scales_h), number(scales_w)], align_corners, False)


def upsample_bicubic2d_on_gpu(
    input: Tensor,
    output_size: List[int],
    align_corners: bool,
    scales_h: Optional[float] = None,
    scales_w: Optional[float] = None,
) -> Tensor:
    return resized(input, output_size, [number(scales_h), number(scales_w)], align_corners, True)


def upsample_trilinear3d_on_gpu(
    input: Tensor,
    output_size: List[int],
    align_corners: bool,
    scales_d: Optional[float] = None,
    scales_h: Optional[float] = None,
    scales_w: Optional[float] = None,
) -> Tensor:
    return resized(input, output_size, [number(scales_d), number(scales_h), number(scales_w)], align_corners, False)


def _upsample_bilinear2d_aa_on_gpu(
    input: Tensor,
    output_size: List[int],
    align_corners: bool,
    scales_h: Optional[float] = None,
    scales_w: Optional[float] = None,
) -> Tensor:
    return resized(input, output_size, [number(scales_h), number(scales_w)], align_corners, False, antialias=True)


def _upsample_bicubic2d_aa_on_gpu(
    input: Tensor,
    output_size: List[int],
    align_corners: bool,
    scales_h: Optional[float] = None,
    scales_w: Optional[float] = None,
) -> Tensor:
    return resized(input, output_size, [number(scales_h), number(scales_w)], align_corners, True, antialias=True)


def scaled(
    input: Tensor,
    output_size: Optional[List[int]],
    align: bool,
    scale_factors: Optional[List[float]],
    cubic: bool,
    antialias: bool = False,
) -> Tensor:
    scales = [0.0] * (input.dim() - 2)
    if scale_factors is not None:
        scales = scale_factors
    return resized(input, output_size, scales, align, cubic, antialias)


def upsample_linear1d_vec_on_gpu(
    input: Tensor, output_size: Optional[List[int]], align_corners: bool, scale_factors: Optional[List[float]]
) -> Tensor:
    return scaled(input, output_size, align_corners, scale_factors, False)


def upsample_bilinear2d_vec_on_gpu(
    input: Tensor, output_size: Optional[List[int]], align_corners: bool, scale_factors: Optional[List[float]]
) -> Tensor:
    return scaled(input, output_size, align_corners, scale_factors, False)


def upsample_bicubic2d_vec_on_gpu(
    input: Tensor, output_size: Optional[List[int]], align_corners: bool, scale_factors: Optional[List[float]]
) -> Tensor:
    return scaled(input, output_size, align_corners, scale_factors, True)


def upsample_trilinear3d_vec_on_gpu(
    input: Tensor, output_size: Optional[List[int]], align_corners: bool, scale_factors: Optional[List[float]]
) -> Tensor:
    return scaled(input, output_size, align_corners, scale_factors, False)


def _upsample_bilinear2d_aa_vec_on_gpu(
    input: Tensor, output_size: Optional[List[int]], align_corners: bool, scale_factors: Optional[List[float]]
) -> Tensor:
    return scaled(input, output_size, align_corners, scale_factors, False, antialias=True)


def _upsample_bicubic2d_aa_vec_on_gpu(
    input: Tensor, output_size: Optional[List[int]], align_corners: bool, scale_factors: Optional[List[float]]
) -> Tensor:
    return scaled(input, output_size, align_corners, scale_factors, True, antialias=True)


# grid_sample of images and volumes. Its modes are 0: bilinear, 1: nearest and 2: bicubic.
# Its paddings are 0: zeros, 1: border and 2: reflection.


def moved_inside(at: Tensor, size: int, padding: int, align: bool) -> Tensor:
    if padding == 2 and size > 1:
        edge = 0.0 if align else -0.5
        span = size - 1 - 2.0 * edge
        at = edge + span - torch.abs(torch.remainder(at - edge, 2.0 * span) - span)
    if padding != 0:
        at = torch.hardtanh(at, 0, size - 1)  # unlike clamp, it has no gradient on the border
    return at


def find_taps(coordinates: Tensor, size: int, mode: int, padding: int, align: bool) -> Tuple[Tensor, Tensor]:
    at = (coordinates.unsqueeze(-1) + 1.0) / 2.0
    at = at * (size - 1) if align else at * size - 0.5
    if mode == 0:
        at = moved_inside(at, size, padding, align)
        first = torch.floor(at.detach())
        places = torch.cat([first, first + 1.0], -1)
        weights = torch.cat([first + 1.0 - at, at - first], -1)
    elif mode == 1:
        places = torch.round(moved_inside(at, size, padding, align))
        weights = places * 0.0 + 1.0  # the grid's gradient is zero, but it must have one
    else:
        places = torch.floor(at.detach()) + torch.arange(-1, 3, device=at.device)
        weights = cubic_weight(torch.abs(at - places))
        places = moved_inside(places, size, padding, align)
    inside = torch.clamp(places.to(4), 0, size - 1)
    return inside, weights * (inside == places)


def grid_sampler_on_gpu(
    input: Tensor, grid: Tensor, interpolation_mode: int, padding_mode: int, align_corners: bool
) -> Tensor:
    rows, channels = input.size(0), input.size(1)
    points = grid.flatten(1, -2).to(torch.promote_types(grid.dtype, 6))
    places = torch.arange(rows, device=input.device).view([rows, 1, 1])
    weights = torch.ones_like(places, dtype=points.dtype)
    for axis in range(grid.size(-1)):
        size = input.size(2 + axis)
        taps, shares = find_taps(points.select(-1, -1 - axis), size, interpolation_mode, padding_mode, align_corners)
        places = (places.unsqueeze(-1) * size + taps.unsqueeze(-2)).flatten(2)
        weights = (weights.unsqueeze(-1) * shares.unsqueeze(-2)).flatten(2)
    pixels = torch.movedim(input, 1, -1).reshape([-1, channels])
    values = torch.index_select(pixels, 0, places.flatten()).view(places.size() + [channels])
    sampled = torch.sum(values * weights.unsqueeze(-1), [2]).to(torch.result_type(input, grid))
    return sampled.transpose(1, 2).contiguous().view([rows, channels] + grid.size()[1:-1])


def grid_sampler_for_r1(
    input: Tensor, grid: Tensor, interpolation_mode: int, padding_mode: int, align_corners: bool
) -> Tensor:
    return grid_sampler_on_gpu(input, grid, interpolation_mode, padding_mode, align_corners)


# The sum over a map of labels varies, but that over a list of labels doesn't. Reduction 0 sums nothing.


def listed_labels(input: Tensor, target: Tensor, reduction: int) -> Tuple[Tensor, Tensor]:
    if input.dim() > 2 and target.dim() < input.dim() and reduction != 0:
        input = torch.movedim(input, 1, -1).flatten(0, -2)
        target = target.flatten()
    return input, target


def nll_loss_nd_on_gpu(
    input: Tensor, target: Tensor, weight: Optional[Tensor] = None, reduction: int = 1, ignore_index: int = -100
) -> Tensor:
    scores, labels = listed_labels(input, target, reduction)
    return torch.nll_loss_nd(scores, labels, weight, reduction, ignore_index)


def cross_entropy_loss_on_gpu(
    input: Tensor,
    target: Tensor,
    weight: Optional[Tensor] = None,
    reduction: int = 1,
    ignore_index: int = -100,
    label_smoothing: float = 0.0,
) -> Tensor:
    scores, labels = listed_labels(input, target, reduction)
    return torch.cross_entropy_loss(scores, labels, weight, reduction, ignore_index, label_smoothing)


# The scan of Hillis and Steele (1986).


def cumprod_on_gpu(input: Tensor, dim: int, dtype: Optional[int] = None) -> Tensor:
    x = input.to(torch.promote_types(input.dtype, 4) if dtype is None else dtype, copy=True)
    done = 1
    while done < x.size(dim):
        rest = x.size(dim) - done
        x = torch.cat([x.narrow(dim, 0, done), x.narrow(dim, done, rest) * x.narrow(dim, 0, rest)], dim)
        done *= 2
    return x


def cumsum_on_gpu(input: Tensor, dim: int, dtype: Optional[int] = None) -> Tensor:
    x = input
    if dtype is not None:
        x = input.to(dtype)
    if x.is_floating_point():
        x = along(x, dim, torch.tril(torch.ones([x.size(dim), x.size(dim)], device=x.device)))
    else:
        x = torch.cumsum(x, dim)
    return x
